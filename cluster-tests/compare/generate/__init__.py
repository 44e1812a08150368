"""Seeded generators of what applications store and send: orders of a shop, and their customers."""
