"""Judges and peers of Coffer's vector and text search."""
