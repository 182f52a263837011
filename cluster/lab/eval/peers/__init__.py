"""The systems that the paper compares itself with. They are no part of the product."""
