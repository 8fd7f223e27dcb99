"""Mail servers that write what they accept to the file `inbox`: STARTTLS on 587 and TLS on 465 with a login, plain on 25."""

import signal
import ssl
from pathlib import Path
from typing import Any

from aiosmtpd.controller import Controller  # type: ignore[import-not-found]
from aiosmtpd.smtp import AuthResult  # type: ignore[import-not-found]


class Inbox:
    async def handle_DATA(self, _server: Any, session: Any, envelope: Any) -> str:
        text = envelope.content.decode().replace("=\r\n", "").replace("\r\n", " ")
        print(*envelope.rcpt_tos, f"login={bool(session.authenticated)}", text, file=inbox, flush=True)
        return "250 OK"


def check(*arguments: Any) -> Any:
    return AuthResult(success=tuple(arguments[-1]) == (b"ops@example.test", b"open/sesame"), handled=False)


inbox = Path("inbox").open("a")  # noqa: SIM115
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("cert.pem", "key.pem")
servers: dict[int, dict[str, Any]] = {
    587: {"tls_context": tls, "require_starttls": True, "auth_required": True},
    465: {"ssl_context": tls, "auth_require_tls": False},
    25: {},
}
for port, options in servers.items():
    Controller(Inbox(), "127.0.0.1", port, server_hostname="mail.test", ready_timeout=60, authenticator=check, **options).start()
signal.pause()
