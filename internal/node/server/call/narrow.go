package call

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/wire/record"
)

// narrow puts the name from a request into the refusal of a caller that has its permission on nothing. No handler sees
// such a call, and the refusal would otherwise suggest a rule for *.
func narrow(denied *authz.DeniedError, req any) *authz.DeniedError {
	topic, _ := textField(denied.Method, req, "topic")
	group, isBytes := textField(denied.Method, req, "group")
	if isBytes || record.CheckCursor(group) != nil { // Kafka's calls have a group's id. The native ones also take its name
		group = record.GroupCursor(group)
	}
	transaction, _ := textField(denied.Method, req, "transactional_id")
	return denied.Narrow(topic, group, record.GroupCursor(transaction))
}

// textField returns a field of a method's request, and whether its type is bytes. The text is empty if the request has no
// such field, or if it is too long for a name.
func textField(method string, req any, name protoreflect.Name) (text string, isBytes bool) {
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", ".")))
	described, ok := found.(protoreflect.MethodDescriptor)
	if !ok {
		return "", false
	}
	field := described.Input().Fields().ByName(name)
	if field == nil || field.IsList() {
		return "", false
	}
	var value []byte
	switch req := req.(type) {
	case *Frame:
		value = lastBytes(req.In, field.Number())
	case proto.Message:
		switch v := req.ProtoReflect().Get(field).Interface().(type) {
		case string:
			value = []byte(v)
		case []byte:
			value = v
		}
	}
	if len(value) > record.MaxStoredName {
		return "", false
	}
	return string(value), field.Kind() == protoreflect.BytesKind
}

// lastBytes returns the value of a string or bytes field of an encoded message. It decodes nothing else, since the records
// of a refused caller must cost no memory. It returns nil for a malformed message.
func lastBytes(message []byte, field protowire.Number) (value []byte) {
	for len(message) > 0 {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == field && kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(message)
			value, _ = protowire.ConsumeBytes(message[tagSize:])
		}
		message = message[size:]
	}
	return value
}
