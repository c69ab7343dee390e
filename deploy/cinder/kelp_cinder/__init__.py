"""Cinder volume driver for Kelp. See docs/how-to/clouds.md."""

VERSION = "0.0.0"  # Set by `npm run package`.
