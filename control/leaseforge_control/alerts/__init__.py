"""Alert rules, their destinations and their delivery."""
