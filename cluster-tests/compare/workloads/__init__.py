"""The data and the requests that speed.py times."""
