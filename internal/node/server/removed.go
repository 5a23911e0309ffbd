package server

import (
	"path"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/wire/protocol"
)

var errProgramTooOld = protocol.TooOld("this program")

// removedMethods has the refusal of each method that only programs before protocol.Oldest call. After UNIMPLEMENTED, such a
// program would take this node for an even older one, and try that one's methods.
var removedMethods = map[string]error{
	"/node.v1.Node/AppendKeys":  call.ErrProxyTooOld,
	"/node.v1.Node/Fetch":       call.ErrProxyTooOld,
	"/node.v1.Node/FetchStream": call.ErrProxyTooOld,
	"/node.v1.Node/Offsets":     call.ErrProxyTooOld,

	"/node.v1.Node/EnableTopics":    errProgramTooOld,
	"/node.v1.Node/FetchCheckpoint": errProgramTooOld,
	"/node.v1.Node/PlanBackup":      errProgramTooOld,
	"/node.v1.Node/FetchBackup":     errProgramTooOld,
	"/node.v1.Mirror/Read":          errProgramTooOld,
	"/node.v1.Mirror/Describe":      errProgramTooOld,
}

// registerRemoved adds removedMethods to a table.
func registerRemoved(to grpc.ServiceRegistrar) {
	for method, refusal := range removedMethods {
		refuse := func(any, grpc.ServerStream) error { return refusal }
		streams := []grpc.StreamDesc{{StreamName: path.Base(method), Handler: refuse, ClientStreams: true, ServerStreams: true}}
		to.RegisterService(&grpc.ServiceDesc{ServiceName: path.Base(path.Dir(method)), Streams: streams}, nil)
	}
}

// refuseRemoved is the outermost interceptor of streams. The gate would deny a method that has no rule, and hide the reason.
func refuseRemoved(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if refusal := removedMethods[info.FullMethod]; refusal != nil {
		return refusal
	}
	return next(srv, stream)
}
