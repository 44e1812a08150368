"""Moves data and users between replica sets, by dump and live."""
