package produce

import "google.golang.org/grpc"

// AppendKafka serves node.v1.Node.AppendKafka.
func (svc *Service) AppendKafka(stream grpc.ServerStream) error { return svc.Append(stream) }
