"""Measures what the paper claims, and writes the page of `make paper`."""
