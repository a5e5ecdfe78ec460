"""Commands that demonstrate and benchmark glasslog on one machine."""
