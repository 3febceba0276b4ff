"""Routes of the area scheduled and what they answer."""
