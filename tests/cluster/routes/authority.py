"""An ACME directory that fails on demand: a proxy in front of pebble, which also adds renewal information (RFC 9773).

Usage: authority.py ADDRESS, in a directory with pebble.crt and pebble.key.

Each request takes the first line of the file faults/STEP, if there is one:
    STATUS [RETRY-AFTER]   answers with this error
    drop                   passes the request on, and closes the connection instead of answering
    garbage                answers 200 with a web page
    hang                   never answers
    invalid                for challenge: says that its validation has failed already
    now                    for renewal-info: says to renew at once
Each request is logged as "STEP FAULT PAYLOAD". /staging/dir is a second URL of the directory.
"""

import base64
import datetime
import http.client
import http.server
import json
import pathlib
import ssl
import sys
import threading

STEPS = {
    "dir": "directory", "nonce-plz": "nonce", "sign-me-up": "new-account", "my-account": "account",
    "order-plz": "new-order", "authZ": "authorization", "chalZ": "challenge", "my-order": "order",
    "finalize-order": "finalize", "certZ": "certificate", "renewal-info": "renewal-info",
}
LOCK = threading.Lock()
PEBBLE = ssl.create_default_context(cafile="pebble.crt")


def next_fault(step, payload):
    with LOCK:
        file = pathlib.Path("faults", step)
        fault, *rest = (file.read_text().splitlines() if file.exists() else []) or ["pass"]
        if fault != "pass":
            file.write_text("\n".join(rest))
        print(step, fault, json.dumps(payload), flush=True)
        return fault.split()


def payload_of(body):
    text = json.loads(body)["payload"] if body else ""
    return json.loads(base64.urlsafe_b64decode(text + "==")) if text else {}


class Proxy(http.server.BaseHTTPRequestHandler):
    def answer(self, status, headers, body):
        self.send_response(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def renewal_info(self, days):
        start = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=days)
        window = {"start": start.isoformat(), "end": (start + datetime.timedelta(hours=1)).isoformat()}
        self.answer(200, [("Retry-After", "21600")], json.dumps({"suggestedWindow": window}).encode())

    def serve(self):
        path = self.path.removeprefix("/staging")
        step = STEPS[path.split("/")[1]]
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        payload = payload_of(body)
        fault, *retry_after = next_fault(step, payload)
        if fault.isdigit():
            return self.answer(int(fault), [("Retry-After", value) for value in retry_after], b"<h1>Sorry</h1>")
        if fault == "garbage":
            return self.answer(200, [], b"<h1>Welcome</h1>")
        if fault == "hang":
            return threading.Event().wait()
        if step == "renewal-info":
            return self.renewal_info(-1 if fault == "now" else 30)
        # Pebble makes its URLs from the Host header, so they all lead here.
        pebble = http.client.HTTPSConnection("127.0.0.1", 14001, context=PEBBLE)
        pebble.request(self.command, path, body, dict(self.headers))
        response = pebble.getresponse()
        body = response.read()
        if step == "directory":
            body = json.dumps({**json.loads(body), "renewalInfo": f"https://{self.headers['Host']}/renewal-info"}).encode()
        if "replaces" in payload and response.status == 201:
            body = json.dumps({**json.loads(body), "replaces": payload["replaces"]}).encode()
        if fault == "invalid":
            body = json.dumps({**json.loads(body), "status": "invalid", "error": {"detail": "no such host"}}).encode()
        if fault != "drop":
            self.answer(response.status, response.getheaders(), body)

    do_GET = do_HEAD = do_POST = serve

    def log_message(self, *_):
        pass


tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("pebble.crt", "pebble.key")
server = http.server.ThreadingHTTPServer((sys.argv[1], 14000), Proxy)
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
