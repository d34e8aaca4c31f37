"""The parts of test_disasters.py."""
