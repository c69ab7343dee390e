"""Client of Kelp's admin API, with retries and failover between servers."""

import itertools
import logging
import random
import time
from urllib.parse import quote, urlsplit

import requests
from cinder import exception

LOG = logging.getLogger(__name__)

CONNECT_TIMEOUT_SECONDS = 5
# Allows for fencing a server, and for a second attempt within Cinder's RPC timeout of 60 s.
READ_TIMEOUT_SECONDS = 30
RETRY_SECONDS = 45
MAX_DELAY_SECONDS = 4


class KelpError(exception.VolumeBackendAPIException):
    message = "Kelp: %(data)s"


class NotFound(KelpError):
    """The volume or snapshot does not exist, or belongs to another provisioner."""


class Busy(KelpError):
    """The volume is attached. A server needs a moment to close it after the last logout."""


class Unavailable(KelpError):
    """The server is down, is overloaded or is not Kelp. The request may have taken effect."""


class Client:
    def __init__(self, urls, access_key, secret_key, ca_file=None, retry_seconds=RETRY_SECONDS):
        if not urls or not all(map(_is_valid_url, urls)):
            # A malformed URL may contain a password, so the message omits it.
            raise KelpError(data="set kelp_api_urls to URLs of the form https://HOST:PORT")
        self._urls = [url.rstrip("/") for url in urls]
        self._preferred_index = 0
        self._retry_seconds = retry_seconds
        self._session = requests.Session()
        # Otherwise, environment variables could select a proxy or override the CA file.
        self._session.trust_env = False
        self._session.auth = (access_key, secret_key)
        self._session.verify = ca_file or True

    def request(self, method, *segments, body=None, query=None):
        """Returns the response's JSON body. The request must be idempotent."""
        path = "/v1/" + "/".join(quote(segment, safe="") for segment in segments)
        deadline = time.monotonic() + self._retry_seconds
        for attempt in itertools.count():
            try:
                return self._send_to_any(method, path, json=body, params=query)
            except (Busy, Unavailable):
                delay = min(0.25 * 2**attempt, MAX_DELAY_SECONDS) * random.uniform(0.5, 1)
                if time.monotonic() + delay >= deadline:
                    raise
            time.sleep(delay)

    def _send_to_any(self, method, path, **options):
        """Tries each server once. Later requests start after the last one that failed."""
        first, count = self._preferred_index, len(self._urls)
        for index in range(first, first + count):
            try:
                return self._send(method, self._urls[index % count] + path, **options)
            except Unavailable as error:
                LOG.warning("%s", error)
                self._preferred_index = (index + 1) % count
                last_error = error
        raise last_error

    def _send(self, method, url, **options):
        timeout = (CONNECT_TIMEOUT_SECONDS, READ_TIMEOUT_SECONDS)
        try:
            response = self._session.request(
                method, url, timeout=timeout, allow_redirects=False, **options
            )
        except requests.RequestException as error:
            raise Unavailable(data=f"{method} {url} failed: {error}") from None
        status = response.status_code
        if status == 204:
            return None
        # A body can contain a CHAP secret, so only Kelp's error messages are ever logged.
        body = _parse_object(response)
        if status < 300 and body:
            return body
        summary = f"{method} {url} returned status {status}"
        code, message = body.get("code"), str(body.get("message"))
        # Callers treat NotFound as a completed deletion, so no other 404 may raise it.
        if (status, code) == (404, "NOT_FOUND") and message.startswith(("volume ", "snapshot ")):
            raise NotFound(data=message)
        if not isinstance(code, str):
            raise Unavailable(data=f"{summary}, but not from the admin API; check kelp_api_urls")
        if status == 429 or status >= 500:
            raise Unavailable(data=f"{summary}: {message}")
        raise (Busy if code == "BUSY" else KelpError)(data=f"{summary}: {message}")


def _is_valid_url(url):
    parts = urlsplit(url)
    return parts.scheme in ("http", "https") and bool(parts.hostname) and "@" not in url


def _parse_object(response):
    try:
        body = response.json()
    except ValueError:
        return {}
    return body if isinstance(body, dict) else {}
