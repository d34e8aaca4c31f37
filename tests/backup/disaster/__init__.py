"""The parts of disasters.py."""
