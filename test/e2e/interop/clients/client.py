"""Makes the calls that package interop asks for, with grpcio."""
import queue
import sys
import threading
import zlib
from base64 import b64decode, b64encode

import grpc

channel = grpc.insecure_channel(sys.argv[1], [("grpc.enable_http_proxy", 0)])
output = threading.Lock()


def encode(value):
    return b64encode(value.encode() if isinstance(value, str) else value).decode()


def emit(*words, metadata=None):
    with output:
        print(*words, *(f"{name}:{encode(value)}" for name, value in metadata or ()), flush=True)


class Call:
    def __init__(self, number, method, kind, timeout, encoding, *fields):
        self.number, self.method, self.is_unary = number, method, kind == "unary"
        self.requests = queue.SimpleQueue()
        self.options = {
            "timeout": int(timeout) / 1000 or None,
            "compression": grpc.Compression.Gzip if encoding == "gzip" else None,
            "metadata": [(name, b64decode(value)) for name, value in (field.split(":") for field in fields)],
        }
        if not self.is_unary:
            self.watch(channel.stream_stream(method)(iter(self.requests.get, None), **self.options))

    def send(self, packed):
        message = zlib.decompress(b64decode(packed))
        if self.is_unary:
            self.watch(channel.unary_unary(self.method).future(message, **self.options))
        else:
            self.requests.put(message)

    def close(self):
        self.requests.put(None)

    def cancel(self):
        self.rpc.cancel()

    def watch(self, rpc):
        self.rpc = rpc
        threading.Thread(target=self.report, daemon=True).start()

    def report(self):
        rpc = self.rpc
        emit(self.number, "header", metadata=rpc.initial_metadata())
        try:
            for message in [rpc.result()] if self.is_unary else rpc:
                emit(self.number, "message", encode(message))
        except (grpc.RpcError, grpc.FutureCancelledError):
            pass  # the status follows
        emit(self.number, "end", rpc.code().value[0], encode(rpc.details() or ""), metadata=rpc.trailing_metadata())
        calls.pop(self.number, None)


calls = {}
for line in sys.stdin:
    number, command, *args = line.rstrip("\n").split(" ")
    if command == "start":
        calls[number] = Call(number, *args)
    elif call := calls.get(number):
        getattr(call, command)(*args)
