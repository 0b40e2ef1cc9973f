"""AWS profiles, read by botocore. STS, single sign-on and the metadata service are a stand-in on loopback."""

import json
import os
import re
import sys
import traceback
from datetime import UTC, datetime, timedelta
from hashlib import sha1
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest
from botocore.credentials import SSOProvider
from botocore.tokens import SSOTokenProvider

from fedjob_client._datasets.downloads import local_copy
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.tls import PodTls
from fedjob_protocol._storage.object_errors import ObjectError
from fedjob_protocol._storage.object_store import Remote
from tests.stores.conftest import SECRET
from tests.stores.relay import serving
from tests.stores.test_jobs import job_of, table

pytestmark = pytest.mark.slow
ROLE = "role_arn = arn:aws:iam::000000000000:role"
SSO = "sso_account_id = 000000000000\nsso_role_name = analyst\nsso_session"
CONFIG = f"""
[default]
region = eu-west-1
[profile keys]
region = eu-south-2
[profile process]
credential_process = "{sys.executable}" -S vault.py
[profile failing]
credential_process = "{sys.executable}" -S -c "raise SystemExit('{SECRET}')"
[profile role]
{ROLE}/analyst
source_profile = keys
[profile forbidden]
{ROLE}/status-403
source_profile = keys
[profile busy]
{ROLE}/status-503
source_profile = keys
[profile orphan]
{ROLE}/analyst
source_profile = nobody
[profile mfa]
{ROLE}/analyst
source_profile = keys
mfa_serial = 123456789
[profile after-mfa]
{ROLE}/analyst
source_profile = mfa
[profile sso]
{SSO} = fresh
[profile signed-out]
{SSO} = stale
[profile machine]
region = ca-central-1
"""


def in_hours(hours):
    return (datetime.now(UTC) + timedelta(hours=hours)).strftime("%Y-%m-%dT%H:%M:%SZ")


def issued(key):
    return {"AccessKeyId": key, "SecretAccessKey": SECRET, "SessionToken": f"token-{key}", "Expiration": in_hours(1)}


class Issuer(BaseHTTPRequestHandler):
    def do_GET(self):
        asked = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        status, body = 200, "machine"
        if refused := re.search(r"status-(\d+)", asked):
            status, body = int(refused[1]), f"<ErrorResponse><Error><Message>{SECRET}</Message></Error></ErrorResponse>"
        elif "Credential=key-of-admin/" in self.headers.get("Authorization", ""):
            fields = "".join(f"<{name}>{value}</{name}>" for name, value in issued("role").items())
            body = f"<Response><AssumeRoleResult><Credentials>{fields}</Credentials></AssumeRoleResult></Response>"
        elif self.headers["x-amz-sso_bearer_token"] == "fresh":
            fields = {name[0].lower() + name[1:]: value for name, value in issued("sso").items()}
            body = json.dumps({"roleCredentials": fields | {"expiration": 4_000_000_000_000}})
        elif self.path.endswith("/security-credentials/machine"):
            body = json.dumps(issued("machine") | {"Token": "token-machine"})
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(body.encode())

    do_POST = do_PUT = do_GET  # noqa: N815


def write_keys(**keys):
    entry = f"[{{}}]\naws_access_key_id = {{}}\naws_secret_access_key = {SECRET}\n"
    Path("credentials").write_text("".join(entry.format(*item) for item in keys.items()))


@pytest.fixture(autouse=True)
def profiles(environment, monkeypatch, tmp_path):
    write_keys(default="key-of-default", keys="key-of-admin")
    output = json.dumps({"Version": 1, **issued("process")})
    Path("vault.py").write_text(f"open('calls', 'a').write('x'); print({output!r})")
    for provider in (SSOProvider, SSOTokenProvider):  # they expand ~ when they are imported
        monkeypatch.setattr(provider, "_SSO_TOKEN_CACHE_DIR", str(tmp_path))
    with serving(Issuer) as address:
        config = CONFIG
        for name, hours in {"fresh": 8, "stale": -1}.items():
            config += f"[sso-session {name}]\nsso_region = eu-west-1\nsso_start_url = {address}\n"
            token = json.dumps({"accessToken": name, "expiresAt": in_hours(hours)})
            Path(f"{sha1(name.encode(), usedforsecurity=False).hexdigest()}.json").write_text(token)
        Path("config").write_text(config)
        for name in ("AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL_SSO", "AWS_METADATA_ENDPOINT"):
            monkeypatch.setenv(name, address)
        monkeypatch.setenv("AWS_MAX_ATTEMPTS", "1")
        monkeypatch.delenv("AWS_ACCESS_KEY_ID")
        monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
        yield


def signer(flat):
    """Return key, region and session token of a request."""
    Remote("s3://study/a").head()
    headers = flat.requests[-1]
    return (
        *re.search(r"Credential=(.*?)/\d+/(.*?)/", headers["Authorization"]).groups(),
        headers["x-amz-security-token"],
    )


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        (None, ("key-of-default", "eu-west-1", None)),
        ("", ("key-of-default", "eu-west-1", None)),
        ("keys", ("key-of-admin", "eu-south-2", None)),
        ("process", ("process", "us-east-1", "token-process")),
        ("role", ("role", "us-east-1", "token-role")),
        ("sso", ("sso", "us-east-1", "token-sso")),
        ("machine", ("machine", "ca-central-1", "token-machine")),
    ],
)
def test_requests_are_signed_as_the_profile_says(flat, monkeypatch, name, expected):
    if name is not None:
        monkeypatch.setenv("AWS_PROFILE", name)
    assert signer(flat) == expected


def test_variables_take_precedence(flat, monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "given")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    assert signer(flat) == ("given", "us-east-1", None)
    monkeypatch.setenv("AWS_PROFILE", "keys")
    assert signer(flat) == ("given", "eu-south-2", None)
    monkeypatch.setenv("AWS_REGION", "sa-east-1")
    assert signer(flat) == ("given", "sa-east-1", None)


def test_credentials_are_reused_until_they_expire(flat, monkeypatch):
    monkeypatch.setenv("AWS_PROFILE", "process")
    assert signer(flat) == signer(flat)
    assert Path("calls").read_text() == "x"
    for key, hours in {"ending": 0.01, "renewed": 1}.items():
        output = json.dumps({"Version": 1, **issued(key), "Expiration": in_hours(hours)})
        Path("vault.py").write_text(f"print({output!r})")
        os.utime("config", (0, 0))  # a change only the first time
        assert signer(flat)[0] == key


def test_a_running_program_notices_new_keys(flat):
    os.utime("credentials", (0, 0))
    assert signer(flat)[0] == "key-of-default"
    write_keys(default="rotated")
    assert signer(flat)[0] == "rotated"


@pytest.mark.parametrize(
    ("name", "failure", "words"),
    [
        ("typo", "StoreMisconfigured", "ProfileNotFound"),
        ("orphan", "StoreMisconfigured", "InvalidConfigError"),
        ("failing", "AccessDenied", "CredentialRetrievalError"),
        ("forbidden", "AccessDenied", "ClientError"),
        ("busy", "StoreUnreachable", "ClientError"),
        ("signed-out", "AccessDenied", "get-caller-identity --profile signed-out"),
        ("after-mfa", "AccessDenied", "aws configure export-credentials"),
    ],
)
def test_a_failing_profile_is_named_and_no_other_identity_is_tried(flat, monkeypatch, caplog, name, failure, words):
    monkeypatch.setenv("AWS_PROFILE", name)
    with pytest.raises(ObjectError, match=f"^s3://study/a: the AWS profile {name} .*{words}") as caught:
        signer(flat)
    assert (caught.value.failure, flat.requests) == (failure, [])
    assert SECRET not in "".join(traceback.format_exception(caught.value)) + caplog.text


def test_a_failed_renewal_logs_nothing_that_the_process_wrote(flat, monkeypatch, caplog):
    monkeypatch.setenv("AWS_PROFILE", "process")
    ending = json.dumps({"Version": 1, **issued("ending"), "Expiration": in_hours(0.01)})
    failing = f"raise SystemExit({SECRET!r})"
    Path("vault.py").write_text(f"print({ending!r}); open('vault.py', 'w').write({failing!r})")
    with pytest.raises(ObjectError, match="CredentialRetrievalError"):
        signer(flat)
    assert SECRET not in caplog.text


def test_without_boto3_a_named_profile_is_refused(flat, monkeypatch):
    monkeypatch.setitem(sys.modules, "boto3", None)
    assert signer(flat)[0] == "machine"
    monkeypatch.setenv("AWS_PROFILE", "keys")
    with pytest.raises(ObjectError, match="pip install boto3"):
        signer(flat)


@pytest.mark.parametrize("lines", ["endpoint_url = {}", "services = own\n[services own]\ns3 =\n  endpoint_url = {}"])
def test_a_profile_names_the_endpoint(flat, monkeypatch, lines):
    monkeypatch.setenv("HTTPS_PROXY", flat.address)  # if the endpoint were ignored, nothing would leave loopback
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    Path("config").write_text("[default]\n" + lines.format(flat.address))
    assert signer(flat)[0] == "key-of-default"


def test_a_profile_names_the_authority_of_the_store(flat, monkeypatch, tmp_path):
    issuer = Authority("the store's key")
    (authority := tmp_path / "ca.crt").write_text(issuer.certificate())
    tls = PodTls(issuer.certificate(), issuer.issue("store", 0, ["localhost"])).serving()
    flat.region = "eu-north-1"
    with serving(flat.handler, tls) as address:
        monkeypatch.setenv("AWS_ENDPOINT_URL", address.replace("127.0.0.1", "localhost"))
        os.utime("config", (0, 0))
        with pytest.raises(ObjectError, match="certificate is not trusted"):
            signer(flat)
        Path("config").write_text(f"[default]\nca_bundle = {authority}")
        assert signer(flat)[1] == "eu-north-1"


def test_a_run_and_an_upload_in_parts_use_the_profile_on_a_real_store(bucket, monkeypatch):
    monkeypatch.setenv("AWS_PROFILE", "keys")
    data = {"name": "csv", "path": bucket.put("rows.csv", table(0)), "parameters": {"label": "y", "classes": 2}}
    run = job_of(data).run("run")
    run.model().save(f"{bucket.url}/model")
    assert json.loads(bucket.get("model.json"))["digest"] == run.digest
    (file := Path("large")).write_bytes(os.urandom(12 << 20))
    Remote(f"{bucket.url}/large").upload(file)
    assert not Remote(f"{bucket.url}/large").create(Path("config"))
    assert Path(local_copy(f"{bucket.url}/large")).read_bytes() == file.read_bytes()
