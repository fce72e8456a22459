"""The suite of the default run. It must pass on a busy machine, as any user, with the unoptimised binary.

So it measures neither time nor memory, starts no program but the broker, and imports only what setup/smoke/requirements.txt lists.
A broker may log warnings, for example about a slow disk; a panic fails the test.
"""

import pytest


@pytest.fixture
def node(shared_one_node):
    return shared_one_node
