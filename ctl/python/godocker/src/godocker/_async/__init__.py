"""The client. `_sync` is generated from `_async`: see SYNC_NAMES in hatch_build.py."""
