"""The mirror beside MirrorMaker 2."""
