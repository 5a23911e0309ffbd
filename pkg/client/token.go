package client

import (
	"context"
	"strings"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/authtoken"
	"github.com/logd-io/logd/pkg/apierr"
)

// WithToken returns an option for [Dial] that sends a bearer token with every call. It ignores white space around the
// token, and sends nothing for an empty one. If Dial has no TLS configuration, whoever can read the traffic gets the token.
//
// The token names the caller, also beside a client certificate. A node, or a proxy that has no tokens, refuses the calls.
func WithToken(token string) grpc.DialOption {
	token = strings.TrimSpace(token)
	if token == "" {
		return tokenOption{grpc.EmptyDialOption{}}
	}
	return tokenOption{grpc.WithPerRPCCredentials(bearer(token))}
}

// tokenOption lets Dial recognize an option that treats all calls alike, whatever their context.
type tokenOption struct{ grpc.DialOption }

// bearer implements credentials.PerRPCCredentials.
type bearer string

func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if !syntax.IsVisible(string(b)) { // the server would reset the call without a reason
		return nil, apierr.Unauthenticated{Why: "the token must be one word of printable ASCII characters"}
	}
	if err := authtoken.CheckSize(len(b)); err != nil { // gRPC would only speak of the size of its headers
		return nil, err
	}
	return map[string]string{"authorization": "Bearer " + string(b)}, nil
}

func (bearer) RequireTransportSecurity() bool { return false }
