"""A gallery that stores each upload as a file and a row, and measures it in the background."""
