"""Requests to a schema registry, as curl sends them."""

import json
import ssl
import urllib.error
import urllib.request

JSON = "application/vnd.schemaregistry.v1+json"


class Rest:
    def __init__(self, url: str, headers: dict[str, str] | None = None, tls: ssl.SSLContext | None = None):
        self.tls = tls
        self.url = url
        self.headers = headers or {}

    def ask(self, method: str, path: str, body=None, headers: dict[str, str] | None = None) -> tuple[int, object]:
        """The status, and the answer read as JSON. A body that is text is sent as it is."""
        data = body if isinstance(body, bytes) or body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": JSON, **self.headers, **(headers or {})}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60, context=self.tls) as response:
                return response.status, json.load(response)
        except urllib.error.HTTPError as error:
            with error:
                return error.code, json.load(error)

    def get(self, path: str):
        status, answer = self.ask("GET", path)
        assert status == 200, (path, status, answer)
        return answer

    def refused(self, method: str, path: str, body=None, **headers) -> tuple[int, int, str]:
        """Status, error code and message of a request that must fail."""
        status, answer = self.ask(method, path, body, **headers)
        assert status >= 400, (path, status, answer)
        return status, answer["error_code"], answer["message"]

    def register(self, subject: str, schema, schema_type: str = "JSON", **parts) -> int:
        """The id of the schema."""
        text = schema if isinstance(schema, str) else json.dumps(schema)
        status, answer = self.ask("POST", f"/subjects/{subject}/versions", {"schema": text, "schemaType": schema_type, **parts})
        assert status == 200, answer
        return answer["id"]
