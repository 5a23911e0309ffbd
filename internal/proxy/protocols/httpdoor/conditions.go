package httpdoor

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// resource is what If-Match and If-None-Match of a write refer to, unless that is a key. It has no ETag.
type resource struct {
	name   string // for messages
	exists func(context.Context, *exchange) (bool, error)
}

// permanent returns a resource that always exists.
func permanent(name string) resource {
	return resource{name, func(context.Context, *exchange) (bool, error) { return true, nil }}
}

// resourceOf goes by the path, so that a new route needs no code for its conditions.
func resourceOf(x *exchange, r route) resource {
	switch {
	case strings.HasPrefix(r.path, queuePath):
		return resource{fmt.Sprintf("queue %q", x.name()), hasQueue}
	case strings.HasPrefix(r.path, cursorPath):
		return resource{fmt.Sprintf("cursor %q", x.name()), hasCursor}
	case strings.HasPrefix(r.path, groupPath):
		return resource{fmt.Sprintf("group %q", x.name()), hasGroup}
	case strings.HasPrefix(r.path, topicPath), r.path == "/":
		name := cmp.Or(x.topic, x.api.cfg.Topic)
		return resource{fmt.Sprintf("topic %q", name), func(ctx context.Context, x *exchange) (bool, error) { return hasTopic(ctx, x, name) }}
	}
	return permanent(r.path)
}

// hasTopic uses a list, as hasQueue and hasCursor do. A list comes from the leader, and any permission on the topic allows it.
func hasTopic(ctx context.Context, x *exchange, name string) (bool, error) {
	found, err := topiclist.Find(ctx, logv1.NewTopicsClient(&localConn{backend: &x.backend}), name)
	return found != nil, err
}

func hasQueue(ctx context.Context, x *exchange) (bool, error) {
	var resp logv1.ListQueuesResponse
	err := x.backend.call(ctx, logv1.Topics_ListQueues_FullMethodName, &logv1.ListConsumersRequest{Topic: x.topic, Name: x.name()}, &resp)
	return len(resp.GetQueues()) > 0, err
}

func hasCursor(ctx context.Context, x *exchange) (bool, error) {
	var resp logv1.ListCursorsResponse
	err := x.backend.call(ctx, logv1.Topics_ListCursors_FullMethodName, &logv1.ListConsumersRequest{Topic: x.topic, Name: x.name()}, &resp)
	return len(resp.GetCursors()) > 0, err
}

func hasGroup(ctx context.Context, x *exchange) (bool, error) {
	err := x.backend.call(ctx, logv1.Groups_Describe_FullMethodName, &logv1.DescribeGroupRequest{Group: x.name(), Limit: 1}, new(logv1.DescribeGroupResponse))
	if apierr.ReasonOf(err) == apierr.ReasonGroupNotFound {
		return false, nil
	}
	return err == nil, err
}

// checkWrite returns an error if a header forbids the write of a plain route.
func checkWrite(ctx context.Context, x *exchange, r route) error {
	if err := checkContentRange(x.r); err != nil {
		return err
	}
	isRead := r.path == lookupPath // it is a POST only because its keys may not fit a URL
	if isRead || !x.hasPreconditions() {
		return nil
	}
	switch {
	case r.path == keysPath, r.path == keysPath+"/{key}":
		return nil // keyHandler.write makes the conditions a part of the append
	case r.path == batchesPath:
		return apierr.Invalid{Why: "a batch has its conditions in the fields if_match and if_none_match of its parts, not in headers"}
	case r.path == recordsPath && x.r.Header[keyHeader] != nil:
		// The client means the key, but the condition would be checked against the topic.
		return apierr.Invalid{Why: "If-Match and If-None-Match need PUT /v1/topics/{topic}/keys/{key}"}
	case r.path == topicPath && r.method == http.MethodPut && x.isCreateOnly():
		return nil // topicHandler.create checks that atomically
	}
	return checkPreconditions(ctx, x, resourceOf(x, r))
}

// checkRPC is checkWrite for Connect and gRPC-Web. In gRPC, headers are metadata and have no such meaning.
func checkRPC(ctx context.Context, x *exchange) error {
	if IsGRPCType(mediaTypeOf(x.r)) {
		return nil
	}
	if err := checkContentRange(x.r); err != nil {
		return err
	}
	return checkPreconditions(ctx, x, permanent("the method"))
}

// isCreateOnly returns whether the request's only condition is If-None-Match: *.
func (x *exchange) isCreateOnly() bool {
	p, err := x.preconditions()
	return err == nil && p.match == nil && p.noneMatch.hasAny()
}

// checkPreconditions follows RFC 9110, 13.1. No tag matches a resource without an ETag, and * matches one that exists.
func checkPreconditions(ctx context.Context, x *exchange, target resource) error {
	p, err := x.preconditions()
	switch {
	case err != nil:
		return err
	case p.match != nil && !p.match.hasAny():
		return preconditionFailed("If-Match names a tag, but %s has no ETag; tags work with PUT and DELETE of /v1/topics/{topic}/keys/{key}", target.name)
	case p.noneMatch.hasAny():
		// The lookup is not atomic with the write, so two requests could both take what they believe to be a lock.
		return apierr.Invalid{Field: "If-None-Match", Why: "* works only with PUT of a key or a topic, and without If-Match. " +
			"To append only to an empty topic, give expected_offset=0. To create a queue and change no existing one, PUT it without settings"}
	case p.match == nil:
		return nil
	}
	exists, err := target.exists(ctx, x)
	switch {
	case err != nil && apierr.ReasonOf(err) != apierr.ReasonTopicNotFound:
		return err
	case !exists:
		return preconditionFailed("If-Match is *, but %s does not exist, or you have no permission on it", target.name)
	}
	return nil
}

func preconditionFailed(format string, args ...any) error {
	p := withStatus(http.StatusPreconditionFailed, status.Errorf(codes.FailedPrecondition, "the condition failed: "+format, args...))
	p.Reason = string(apierr.ReasonConflict)
	return p
}

// rangeFromStart matches a Content-Range that may cover a whole body. For an empty one, clients write */0 or 0--1/0.
var rangeFromStart = regexp.MustCompile(`(?i)^bytes[ =](?:0-(-1|\d{1,18})|\*)/(\d{1,18})$`)

// checkContentRange refuses a part of an upload, which would be stored as if it were all of it (RFC 9110, 14.5).
func checkContentRange(r *http.Request) error {
	values := r.Header["Content-Range"]
	if values == nil {
		return nil
	}
	text := strings.Join(values, ", ")
	if m := rangeFromStart.FindStringSubmatch(text); m != nil {
		last, _ := strconv.ParseInt(cmp.Or(m[1], "-1"), 10, 64) // the pattern has checked the digits
		size, _ := strconv.ParseInt(m[2], 10, 64)
		if last == size-1 && (r.ContentLength < 0 || r.ContentLength == size) {
			return nil
		}
	}
	return apierr.Invalid{Field: "Content-Range", Why: fmt.Sprintf("%.60q is not the whole body, and an upload cannot be resumed: send all of it, without this header", text)}
}
