"""What all pages share: requests, responses, forms and the layout."""
