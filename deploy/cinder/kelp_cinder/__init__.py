"""Cinder volume driver for Kelp. See docs/how-to/cinder.md."""

VERSION = "0.1.0"
