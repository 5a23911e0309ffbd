package server

import (
	"path"
	"slices"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/wire/protocol"
)

// removedMethods are those that only programs before protocol.Oldest call. After UNIMPLEMENTED, such a program would take this
// node for an even older one, and try that one's methods.
var removedMethods = []string{
	"/node.v1.Node/EnableTopics", "/node.v1.Node/FetchCheckpoint", "/node.v1.Node/PlanBackup", "/node.v1.Mirror/Read",
}

// registerRemoved adds removedMethods to a table.
func registerRemoved(to grpc.ServiceRegistrar) {
	for _, method := range removedMethods {
		streams := []grpc.StreamDesc{{StreamName: path.Base(method), Handler: refuse, ClientStreams: true, ServerStreams: true}}
		to.RegisterService(&grpc.ServiceDesc{ServiceName: path.Base(path.Dir(method)), Streams: streams}, nil)
	}
}

func refuse(any, grpc.ServerStream) error { return protocol.TooOld("this program") }

// refuseRemoved is the outermost interceptor of streams. The gate would deny a method that has no rule, and hide the reason.
func refuseRemoved(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if slices.Contains(removedMethods, info.FullMethod) {
		return refuse(srv, stream)
	}
	return next(srv, stream)
}
