package httpdoor

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/tokens"
)

// Caller is the credentials.AuthInfo of a call that came through the door. It is the name from a
// certificate or a token, and empty on a listener without authentication.
type Caller string

// AuthType returns "http".
func (Caller) AuthType() string { return "http" }

// A handler answers a request that has passed the guards, or returns the error to answer with.
type handler func(*exchange, context.Context) error

// refusedBodyTimeout is how long net/http may wait for the body of a request that a guard has refused.
const refusedBodyTimeout = time.Second

// guarded returns a handler that runs the guards and then h. The fail callback writes an error from either to the
// client.
func (d *Door) guarded(h handler, fail func(*exchange, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		x := &exchange{door: d, w: w, r: r, conn: r.Context().Value(connKey{}).(*Conn)}
		defer x.memory.release()
		header := w.Header()
		header.Set("Cache-Control", "no-store")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Content-Security-Policy", "sandbox; default-src 'none'; frame-ancestors 'none'")
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		if err := x.guard(r.Context(), h); err != nil {
			x.memory.release()
			x.deliverRefusal(func() { fail(x, err) })
		}
	}
}

// guard runs h if the request passes every guard.
func (x *exchange) guard(ctx context.Context, h handler) error {
	if err := x.checkHost(); err != nil {
		return x.refuse("host", err)
	}
	if origin := x.r.Header.Get("Origin"); slices.Contains(x.door.cfg.Origins, origin) {
		x.allowOrigin(origin)
		if x.r.Method == http.MethodOptions {
			x.answerPreflight()
			return nil
		}
	} else if err := x.checkOrigin(); err != nil {
		return x.refuse("origin", err)
	}
	if err := x.checkHeader(); err != nil {
		return x.refuse("header", err)
	}
	if err := x.identify(); err != nil {
		return err
	}
	if err := x.admit(); err != nil {
		return err
	}
	return h(x, x.callContext(ctx))
}

// refuse counts the refusal of a guard, and returns err. The connection ends after the answer.
func (x *exchange) refuse(guard string, err error) error {
	x.door.refused.WithLabelValues(guard).Inc()
	x.door.cfg.Logger.Debug("request refused", "remote", x.r.RemoteAddr, "err", err)
	x.w.Header().Set("Connection", "close")
	x.setReadDeadline(time.Now().Add(min(refusedBodyTimeout, x.door.timeout)))
	return err
}

// checkHost refuses a host name that an attacker could have pointed at this machine (DNS rebinding). It never resolves
// a name.
func (x *exchange) checkHost() error {
	name := strings.TrimSuffix(strings.ToLower((&url.URL{Host: x.r.Host}).Hostname()), ".")
	if x.r.Host == "" || name == "localhost" { // HTTP/1.0 needs no host, and every browser sends one
		return nil
	}
	if _, err := netip.ParseAddr(name); err == nil || x.door.cfg.IsOwnHost(name) || x.isGRPC() {
		return nil
	}
	return apierr.PermissionDenied{Why: fmt.Sprintf("this proxy does not answer to the name %.100q: use localhost or an IP address, or add the name to listener { hosts }", name)}
}

// checkOrigin refuses every request that a page of another origin causes, except a link to the index page. It checks
// reads as strictly as writes: their timing alone leaks information, and a tail counts towards the limit of open calls.
func (x *exchange) checkOrigin() error {
	asWrite := http.Request{Method: http.MethodPost, Host: x.r.Host, URL: x.r.URL, Header: x.r.Header}
	if x.isForIndex() || x.door.origins.Check(&asWrite) == nil {
		return nil
	}
	return apierr.PermissionDenied{Why: fmt.Sprintf("a page of another origin (%.100q) may not call this proxy (%.100q): add its origin to listener { origins }, "+
		"or make the reverse proxy pass on the Host header, as in proxy_set_header Host $http_host", x.r.Header.Get("Origin"), x.r.Host)}
}

// checkHeader refuses a request without the required header, unless our own page or a gRPC client sends it.
func (x *exchange) checkHeader() error {
	name := x.door.cfg.RequireHeader
	if name == "" || x.r.Header.Get(name) != "" || x.isForIndex() || x.r.Header.Get("Sec-Fetch-Site") == "same-origin" || x.isGRPC() {
		return nil
	}
	return apierr.PermissionDenied{Why: fmt.Sprintf("this proxy requires the header %s, with any value", name)}
}

// allowOrigin lets a page of origin read the answer.
func (x *exchange) allowOrigin(origin string) {
	h := x.w.Header()
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Credentials", "true") // otherwise a browser sends no client certificate
	// With credentials, browsers do not treat * as a wildcard, so the headers are also listed by name.
	h.Set(exposeHeaders, "*, Logd-Position, Logd-Offset, Logd-Time, Logd-Key, Logd-Omitted, Logd-Next, Logd-Topic-Id, "+
		"ETag, Logd-Append-Time, Logd-Last-Tag, Logd-Tombstone, Logd-Deleted-Before, Logd-Clean-Offset, "+
		"Logd-Done, Logd-Skipped, Logd-Receipt, Logd-Attempt, Logd-Lease-Ms, Link, Logd-Ignored, Retry-After, Grpc-Status, Grpc-Message, Grpc-Status-Details-Bin")
	h.Set("Vary", "Origin")
}

const exposeHeaders = "Access-Control-Expose-Headers"

func (x *exchange) answerPreflight() {
	h := x.w.Header()
	h.Set("Access-Control-Allow-Methods", "GET, POST, PUT, PATCH, DELETE")
	h["Access-Control-Allow-Headers"] = x.r.Header["Access-Control-Request-Headers"]
	h.Set("Access-Control-Max-Age", "600")
	x.w.WriteHeader(http.StatusNoContent)
}

// identify sets the request's caller.
func (x *exchange) identify() error {
	authorization := x.r.Header["Authorization"]
	_, isBearer := tokens.Bearer(authorization)
	if isBearer && !x.door.cfg.IsAuthenticated {
		// The client would believe that it acts as the token's principal, and act as the sidecar's.
		return x.refuse("token", apierr.Unauthenticated{Why: "this listener has no token_file, and accepts no tokens: leave out the Authorization header"})
	}
	who, err := x.conn.callers.Identify(tokens.FromHeader(authorization))
	if _, ok := errors.AsType[apierr.Unauthenticated](err); ok {
		return x.refuse("token", err)
	}
	if err != nil {
		x.w.Header().Set("Connection", "close") // the connection is beyond its caller's limit
		return err
	}
	x.caller = who
	return nil
}
