"""Runs the code blocks of a page of the manual as written, in one shell inside a sandbox."""

import re

from lib.broker import REPOSITORY, TOOLS
from lib.process import Process
from lib.sandbox import ADDRESS, Sandbox
from lib.secrets import STORE_ACCESS_KEY, STORE_SECRET_KEY

# `firing` prints the alerts of the Prometheus on port 9099.
_PROLOGUE = """
firing() { curl -qsS localhost:9099/api/v1/query --data-urlencode 'query=ALERTS{alertstate="firing"}'; }
wait_for_alert() { until [[ $(firing) == *'"'$1'"'* ]]; do sleep 1; done; }
"""


def start_bucket(sandbox: Sandbox) -> None:
    """The bucket `my-backups`, with its keys in the sandbox's environment."""
    data = sandbox.directory / "minio"
    (data / "my-backups").mkdir(parents=True)
    settings = [f"MINIO_ROOT_USER={STORE_ACCESS_KEY}", f"MINIO_ROOT_PASSWORD={STORE_SECRET_KEY}", "MINIO_UPDATE=off", "MINIO_BROWSER=off"]
    minio = sandbox.start("minio", "env", *settings, TOOLS / "minio/bin/minio", "server", "--address", f"{ADDRESS}:9000", data)
    minio.wait_until(lambda: sandbox.run(f"curl -q --fail {ADDRESS}:9000/minio/health/cluster").returncode == 0, 180, "MinIO serves")

    sandbox.environment |= {"AWS_ACCESS_KEY_ID": STORE_ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": STORE_SECRET_KEY}
    sandbox.environment |= {"AWS_REGION": "us-east-1", "AWS_ENDPOINT_URL": f"http://{ADDRESS}:9000"}


def start_page(sandbox: Sandbox, page: str, first: str, after: dict[str, str]) -> Process:
    """`first` runs before the blocks, and each value of `after` behind the one block that contains its key."""
    blocks = re.findall(r"^```sh\n(.*?)^```$", (REPOSITORY / "docs" / page).read_text(), re.MULTILINE | re.DOTALL)
    for text, commands in after.items():
        [index] = [index for index, block in enumerate(blocks) if text in block]
        blocks[index] += commands + "\n"
    return sandbox.start("recipe", "bash", "-eo", "pipefail", "-c", f"{_PROLOGUE}{first}\n{''.join(blocks)}")


def assert_succeeded(recipe: Process) -> None:
    output = recipe.output()
    print(output)
    assert recipe.child.returncode == 0
    assert re.search(r"^ok +metrics ", output, re.MULTILINE)
    assert "hello" in output[output.index("restored as a clone") :].splitlines()
