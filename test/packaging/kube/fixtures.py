"""Fixtures that give a test an empty namespace on a private network."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import cache
from pathlib import Path

import pytest

from .cluster import Cluster
from .image import Image, build
from .network import private_network


@pytest.fixture(scope="session")
def images(binary: Path, tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], Image]:
    return cache(lambda target: build(target, binary, tmp_path_factory.mktemp(target)))


@pytest.fixture
def cluster(
    request: pytest.FixtureRequest, images: Callable[[str], Image], tmp_path: Path
) -> Iterator[Cluster]:
    """All pods run the Dockerfile target that the test's module names in IMAGE."""
    with ExitStack() as stack:
        stack.enter_context(private_network())
        yield stack.enter_context(closing(Cluster(images(request.module.IMAGE), tmp_path)))
