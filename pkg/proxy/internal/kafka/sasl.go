package kafka

import (
	"context"
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/rpc/kafkaerr"
	"github.com/logd-io/logd/pkg/apierr"
)

// saslState is how far a connection has come in SASL. A client that needs no token may use SASL too, and its password is
// ignored, as the header Authorization is in HTTP.
type saslState int

const (
	saslUnused saslState = iota
	saslAwaitsToken
	saslAwaitsBareToken // after version 0 of the handshake, the token has a frame without a header
	saslDone
)

const saslPlain = "PLAIN"

var errNeedsSASL = errors.New("the client needs a token: set its security.protocol to SASL_SSL or SASL_PLAINTEXT, its mechanism to PLAIN, and its password to the token")

func (r *request) saslHandshake(_ context.Context, req *kmsg.SASLHandshakeRequest) (response, error) {
	resp := &kmsg.SASLHandshakeResponse{SupportedMechanisms: []string{saslPlain}}
	switch {
	case r.conn.sasl != saslUnused:
		resp.ErrorCode, _ = r.refuseSASL(kafkaerr.New(kerr.IllegalSaslState, "a connection has only one SASL handshake"))
	case req.Mechanism != saslPlain:
		resp.ErrorCode, _ = r.refuseSASL(kafkaerr.New(kerr.UnsupportedSaslMechanism, "logd has no SASL mechanism %.40q: use PLAIN, with the token as the password", req.Mechanism))
	case req.Version == 0:
		r.conn.sasl = saslAwaitsBareToken
	default:
		r.conn.sasl = saslAwaitsToken
	}
	return resp, nil
}

func (r *request) saslAuthenticate(_ context.Context, req *kmsg.SASLAuthenticateRequest) (response, error) {
	err := r.conn.authenticate(req.SASLAuthBytes)
	if r.isBare {
		return new(encoded), err
	}
	resp := kmsg.NewPtrSASLAuthenticateResponse()
	if _, isRefusal := errors.AsType[*kafkaerr.Error](err); isRefusal {
		resp.ErrorCode, resp.ErrorMessage = r.refuseSASL(err)
		return resp, nil
	}
	// At a limit the connection just closes, since clients never retry a failed authentication.
	return resp, err
}

// authenticate checks a message of SASL PLAIN (RFC 4616). Only its password counts.
func (c *conn) authenticate(message []byte) error {
	if c.sasl != saslAwaitsToken && c.sasl != saslAwaitsBareToken {
		return kafkaerr.New(kerr.IllegalSaslState, "SaslAuthenticate must follow a SaslHandshake")
	}
	c.sasl = saslDone
	if c.ctx != nil {
		return nil
	}
	fields := strings.SplitN(string(message), "\x00", 3)
	if len(fields) < 3 {
		return kafkaerr.New(kerr.SaslAuthenticationFailed, "the message of SASL PLAIN has no password")
	}
	// A password from a file or a Secret often ends with a line feed.
	err := c.identify(strings.TrimSpace(fields[2]))
	if _, isWrong := errors.AsType[apierr.Unauthenticated](err); isWrong {
		return kafkaerr.New(kerr.SaslAuthenticationFailed, "the password is no valid token, or the token was revoked")
	}
	return err
}

// refuseSASL closes the connection after the response, so that each guess costs a connection.
func (r *request) refuseSASL(err error) (code int16, message *string) {
	r.conn.end(nil)
	return r.outcome(err, "")
}
