// Package caller says who makes a call to the proxy, whatever the protocol. It gives the call its principal, memory
// account and session, and reports when the caller's token expires or is revoked.
//
// A protocol makes a [Conn] after its handshake. It then calls [Conn.Identify] once for the connection, or once for
// each call if the calls bring their own tokens. The [Caller] reaches the services in the context.
//
// The package decides no permissions: the nodes do. It counts neither calls nor rates.
package caller

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/net/revoked"
	"github.com/logd-io/logd/internal/proxy/auth/tokens"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Caller is an identified client. It is immutable.
type Caller struct {
	// Name comes from a certificate or a token. It is empty on a listener without authentication.
	Name string
	// Account is the memory budget from which the caller's calls reserve.
	Account *membudget.Account

	grant   *tokens.Grant // nil without a token
	revoked *revoked.File // nil without a token or without a file
}

type contextKey struct{}

// from returns the caller of a call, or nil.
func from(ctx context.Context) *Caller {
	c, _ := ctx.Value(contextKey{}).(*Caller)
	return c
}

// NewContext returns ctx with c and its memory account. It is for a caller that has a connection to itself, and leaves
// the calls in the connection's session.
func (c *Caller) NewContext(ctx context.Context) context.Context {
	return context.WithValue(membudget.NewContext(ctx, c.Account), contextKey{}, c)
}

// SharedSession is the session of a principal's calls that are not tied to a connection. A session for each connection
// would miss earlier writes, since HTTP clients and load balancers change connections from call to call.
const SharedSession = "logd-http"

// NewCallContext is NewContext for a call whose client may use another connection next. md becomes the call's incoming
// metadata. It must not be nil, and is changed.
func (c *Caller) NewCallContext(ctx context.Context, md metadata.MD) context.Context {
	// A passed-through call would carry the token to a node.
	delete(md, "authorization")
	// A named session adopts the position that a client sends, which would then bind the principal's other clients (X28).
	hasOwnSession := md[record.MetadataSession] != nil || md[record.MetadataPosition] != nil
	// Without authentication, all calls of all protocols are one session already.
	if c.Name != "" && !hasOwnSession {
		md[record.MetadataSession] = []string{SharedSession}
	}
	return c.NewContext(metadata.NewIncomingContext(ctx, md))
}

var errNoIdentity = apierr.Unauthenticated{Why: "no identity: no certificate"}

// Principal returns the principal of a call on a listener with authentication. An error refuses the call. If the
// caller's token is revoked, the error comes with the principal, for the access log. Expiry is no error here: a request
// that began with a valid token may finish.
func Principal(ctx context.Context) (string, error) {
	c := from(ctx)
	switch {
	case c == nil || c.Name == "":
		return "", errNoIdentity
	case c.grant != nil:
		// A request or a connection can make many calls after its token was checked.
		return c.Name, c.checkRevocation()
	}
	return c.Name, nil
}
