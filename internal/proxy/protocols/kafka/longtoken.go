package kafka

import (
	"io"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/authtoken"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// awaitsToken returns whether the next frame should have the client's token.
func (c *conn) awaitsToken() bool { return c.sasl == saslAwaitsToken || c.sasl == saslAwaitsBareToken }

// refuseLongToken discards a message of SASL that is too large to hold for an unknown client. A closed connection would
// leave the client to retry for ever, and never tell it why.
func (r *request) refuseLongToken() (finish, error) {
	refusal := kafkaerr.New(kerr.SaslAuthenticationFailed,
		"the token has about %d bytes, which exceeds the limit of %d: make the issuer include fewer claims or groups", r.body.N, authtoken.MaxSize)
	if r.isBare { // version 0 of the handshake has no response for a failure
		return nil, refusal
	}
	if _, err := io.Copy(io.Discard, &r.body); err != nil {
		return nil, err
	}
	return func() (response, error) {
		resp := kmsg.NewPtrSASLAuthenticateResponse()
		resp.ErrorCode, resp.ErrorMessage = r.refuseSASL(refusal)
		return resp, nil
	}, nil
}
