"""Code that all pages share: requests, responses, forms and the layout."""
