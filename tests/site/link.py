"""A link between clients and a head, which counts bytes and can stall or break."""

import contextlib
import socket
import threading


class Link:
    """Counts the bytes to and from a head. A connection beyond the limit stalls, or is cut."""

    def __init__(self, limit, cuts):
        self.bytes = 0
        self.limit = limit
        self.cuts = cuts

    def copy(self, source, sink):
        copied = 0
        with contextlib.suppress(OSError):
            while chunk := source.recv(1 << 16):
                self.bytes += len(chunk)
                copied += len(chunk)
                if self.limit is None or copied < self.limit:
                    sink.sendall(chunk)
                elif self.cuts:
                    self.limit = None
                    break
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
        source.close()

    def serve(self, listener, port):
        with contextlib.suppress(OSError):
            while True:
                ends = [listener.accept()[0], socket.create_connection(("127.0.0.1", port))]
                for end in ends:
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                for args in ends, ends[::-1]:
                    threading.Thread(target=self.copy, args=args, daemon=True).start()


@contextlib.contextmanager
def linked(site, limit=None, cuts=False):
    link = Link(limit, cuts)
    ports = site.ports
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=link.serve, args=(listener, ports["head1"]), daemon=True).start()
        site.ports = ports | {"head1": listener.getsockname()[1]}
        try:
            yield link
        finally:
            site.ports = ports
