"""The command line: it parses, calls the library and prints. No other package prints."""
