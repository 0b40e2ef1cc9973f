"""Paths, headers and ports of a hub."""

from typing import Final

PUBLIC_PORT: Final = 9443
ADMIN_PORT: Final = 9444

SITE_HEADER: Final = "Fedjob-Site"
"""The credential of an agent from its login, or the pass of a member for one job. The hub does not forward it."""
PASS_VARIABLE: Final = "FEDJOB_SITE_PASS"  # noqa: S105 - the variable's name
"""Environment variable of a member that an agent starts, with its value of `SITE_HEADER`."""

# The public port. The first three need no credential.
CHALLENGE_PATH: Final = "/v1/site/challenge"
JOIN_PATH: Final = "/v1/site/join"
LOGIN_PATH: Final = "/v1/site/login"
POLL_PATH: Final = "/v1/site"
"""``PUT`` polls, and ``DELETE`` leaves the federation."""
KEY_PATH: Final = "/v1/site/key"
KEYS_PATH: Final = "/v1/site/keys"
OFFER_PATH: Final = "/v1/site/offer"
SITE_PROJECT_PATH: Final = "/v1/site/projects/{project}"
SITE_ANALYSIS_PATH: Final = "/v1/site/jobs/{job}/analysis"
SITE_FILE_PATH: Final = "/v1/site/jobs/{job}/files/{file}"
MEMBERS_ROOT: Final = "/jobs/{job}"
"""The server of a job's members. The hub forwards their routes to the job's aggregator."""

# Researchers use the public port too. They join and log in with the messages of sites, and send `SITE_HEADER`.
RESEARCHER_ROOT: Final = "/v1/researcher"
RESEARCHER_JOIN_PATH: Final = f"{RESEARCHER_ROOT}/join"
RESEARCHER_LOGIN_PATH: Final = f"{RESEARCHER_ROOT}/login"

# The port of the coordinator, which is never published. All need its token.
FEDERATION_PATH: Final = "/v1/federation"
CATALOGUE_PATH: Final = "/v1/catalogue"
SITES_PATH: Final = "/v1/sites"
SITE_PATH: Final = "/v1/sites/{site}"
INVITATION_PATH: Final = "/v1/sites/{site}/invitation"
AUTHORITY_PATH: Final = "/v1/authority"
JOB_PATH: Final = "/v1/jobs/{job}"
DROP_STATE: Final = "dropState"
"""Query parameter of a job's ``DELETE``."""
FILE_PATH: Final = "/v1/jobs/{job}/files/{file}"
RESEARCHER_PATH: Final = "/v1/researchers/{researcher}"
RESEARCHER_INVITATION_PATH: Final = f"{RESEARCHER_PATH}/invitation"
QUEUE_PATH: Final = "/v1/requests"
REQUEST_FAILURE_PATH: Final = "/v1/requests/{request}/failure"

# The coordinator's routes for projects. Researchers have them at `researcher_path`, but cannot change a project.
PROJECTS_PATH: Final = "/v1/projects"
PROJECT_PATH: Final = "/v1/projects/{project}"
REQUESTS_PATH: Final = f"{PROJECT_PATH}/requests"
REQUEST_PATH: Final = f"{REQUESTS_PATH}/{{request}}"
REQUEST_FILE_PATH: Final = f"{REQUEST_PATH}/files/{{file}}"


def researcher_path(path: str) -> str:
    """Return the path on the public port for one of the coordinator's routes for projects."""
    return RESEARCHER_ROOT + path.removeprefix("/v1")
