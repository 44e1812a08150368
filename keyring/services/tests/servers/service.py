"""What all services of the tests have: credentials, and a gate in front that can close or hang."""

import contextlib
import select
import socket
import threading

from credentials import Issuer

# In seconds, so that a test soon sees a login that fails.
TOKEN_LIFE = 4


def accept_forever(listener, handle):
    def serve(connection, address):
        with connection, contextlib.suppress(OSError):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            handle(connection, address)

    def accept():
        while True:
            threading.Thread(target=serve, args=listener.accept(), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return listener.getsockname()[1]


def listen(handle):
    return accept_forever(socket.create_server(("127.0.0.1", 0), backlog=128), handle)


class Service:
    """A method that the tests call takes one text, which is the name of a key unless it says otherwise."""

    def __init__(self, folder):
        self.folder, self.issuer = folder, Issuer(folder, "ca")
        self.gate, self.inner_port = "open", None
        self.port = listen(self.forward)
        self.url = f"https://127.0.0.1:{self.port}"
        self.token_file = self.issuer.token_file()

    def forward(self, outer, _address):
        while self.gate == "hanging" and outer.recv(65536):
            pass
        if self.gate != "open":
            return
        with socket.create_connection(("127.0.0.1", self.inner_port)) as inner:
            inner.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                ready = select.select([outer, inner], [], [])[0][0]
                if not (data := ready.recv(65536)):
                    return
                (inner if ready is outer else outer).sendall(data)

    def outage(self, _):
        self.gate = "closed"

    def hang(self, _):
        self.gate = "hanging"

    def expire_login(self, _):
        self.issuer.token_file(life=-3000)

    def other_ca(self, _):
        return Issuer(self.folder, "other-ca").ca

    def mend(self, _):
        """Ends all faults, and gives back what can be given back."""
        self.issuer.token_file()
        self.gate = "open"

    def stop(self):
        pass
