"""The public API works with tools that inspect it."""

import inspect

import pytest

import firemq


@pytest.mark.parametrize("name", firemq.__all__)
def test_annotations_can_be_evaluated(name):
    public = getattr(firemq, name)
    members = vars(public).values() if inspect.isclass(public) else [public]
    for function in filter(inspect.isfunction, members):
        assert isinstance(inspect.signature(function), inspect.Signature)
