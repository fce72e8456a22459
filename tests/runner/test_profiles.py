"""The binary that users get is fully optimised."""

import tomllib

from lib.broker import REPOSITORY

FULLY_OPTIMISED = {"opt-level": 3, "codegen-units": 1}.items()


def test_no_override_lowers_the_optimisation_of_dist():
    profiles = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["profile"]
    dist = profiles["dist"]
    assert FULLY_OPTIMISED <= dist.items()
    for profile in (dist, profiles[dist["inherits"]]):
        for package, settings in profile.get("package", {}).items():
            assert settings.items() <= FULLY_OPTIMISED, f"the override for {package} applies to dist"
