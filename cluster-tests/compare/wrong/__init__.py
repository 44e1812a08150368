"""Commands with one wrong argument."""
