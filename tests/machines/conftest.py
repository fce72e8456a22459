import pytest

from lib.broker import release_binary
from lib.guest import build_package


@pytest.fixture(scope="session")
def package(tmp_path_factory):
    return build_package(release_binary(), tmp_path_factory.mktemp("package") / "target")
