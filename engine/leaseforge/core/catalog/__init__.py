"""What workers publish about their tasks: options and search fields."""
