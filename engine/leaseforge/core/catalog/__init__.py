"""The options and search fields that workers publish for their tasks."""
