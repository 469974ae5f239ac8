"""Tests of `sardonyx.service.joins`. The tests of time and deadlines are in `tests.service.deadlines`."""
