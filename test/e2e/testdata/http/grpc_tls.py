"""Produces on a stream with gRPC's C core. The arguments are the address, the CA, the key and the certificate."""
import sys
import grpc

channel = grpc.secure_channel(sys.argv[1], grpc.ssl_channel_credentials(*(open(f, "rb").read() for f in sys.argv[2:])))
print(len(list(channel.stream_stream("/log.v1.Log/ProduceStream")(iter([b"\n\x03\n\x01a"] * 2)))))
