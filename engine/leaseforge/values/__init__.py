"""Python values as JSON: encodes them, decodes them by an annotation, and finds what JSON would change."""
