"""Runs the groups of tests/system/groups.toml, keeps their results, and reports them. `.ci/run` is its command line."""
