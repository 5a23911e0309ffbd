package cli

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/clients/tunnel"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/apierr"
)

// NeedsTLS is the advice if a node refuses a connection without certificates.
const NeedsTLS = "a node speaks mutual TLS only: -ca-cert, -cert and -key (LOGD_CACERT, LOGD_CERT, LOGD_KEY)"

const useTLS = "write -address https://host:port, and give -ca-cert if the server's CA is private"

const noTLS = "the server does not speak TLS: write -address http://host:port if you trust the network; " +
	"a sidecar may speak plaintext, without certificates: then `unset LOGD_CACERT LOGD_CERT LOGD_KEY`, or leave out -ca-cert, -cert and -key"

// Explain returns err in words that help the user to act, if it is the error of a call.
func Explain(err error) error {
	var call interface {
		error
		GRPCStatus() *status.Status
	}
	if !errors.As(err, &call) {
		return err
	}
	st := call.GRPCStatus()
	code := st.Code().String()
	message := st.Message()
	text := code + ": " + message
	info, _ := apierr.From(err)
	switch {
	case info.Reason == apierr.ReasonTombstonesMissed && info.Metadata[apierr.KeyWhy] == "":
		text = message + " (read with -from earliest, or run 'logd cursor rewind -to earliest')"
	case len(st.Details()) > 0 || code == "Unknown":
		text = message // the server has explained it
	case code == "Unimplemented" && strings.Contains(message, "log.v1."): // every supported server has all of log.v1
		text = protocol.TooOld("the server").Error() + " (" + message + ")"
	case code == "DeadlineExceeded":
		text = "no response in time: " + message
	case code == "Unauthenticated" && strings.Contains(message, "plaintext"):
		text = message + ": " + useTLS
	case code == "Unauthenticated" && strings.Contains(message, "has no token"):
		text = "the server needs a token: set LOGD_TOKEN, or give -token-file"
	case code == "Unauthenticated" && strings.Contains(message, "token"):
		text = message + ": check LOGD_TOKEN or -token-file"
	case code == "Unavailable":
		text = explainConnection(message)
		if strings.Contains(err.Error(), NeedsTLS) {
			text = strings.TrimSuffix(text, "; "+NeedsTLS)
		}
	}
	return errors.New(strings.Replace(err.Error(), call.Error(), text, 1))
}

// noListener captures the address from the error of a dial that found no server.
var noListener = regexp.MustCompile(`dial (?:tcp|unix) (\S+): connect: (?:connection refused|no such file or directory)`)

// explainConnection returns the cause of a failed connection, and the remedy. gRPC gives the cause only as text.
func explainConnection(message string) string {
	if text, ok := tunnel.Explain(message); ok {
		return text
	}
	if m := noListener.FindStringSubmatch(message); m != nil {
		return "no server listens on " + m[1] + " (is it running, and is this the right -address or LOGD_ADDR?)"
	}
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(message, part) })
	}
	const preface = "error reading server preface: "
	inHandshake := has("authentication handshake failed")
	isClosed := has("EOF", "connection reset by peer", "broken pipe")
	switch {
	case has("tls: certificate required"):
		return "the server needs a client certificate, and accepts no token for gRPC: give -ca-cert, -cert and -key (LOGD_CACERT, LOGD_CERT, LOGD_KEY)"
	case has("remote error: tls: bad certificate"):
		return strings.Replace(message, preface, "", 1) + " (the server refuses this certificate, perhaps as revoked or for its role; the server's log has the reason)"
	case has("remote error: tls: expired certificate"):
		return "the server refuses this program's certificate, which has expired or is not yet valid by the server's clock: " +
			"renew it (logd tls cert create), or correct the clocks"
	case has("remote error: tls: unknown certificate authority"):
		return "the server refuses this program's certificate, whose CA it does not know: give -cert and -key from the server's CA"
	case inHandshake && has("x509: certificate has expired or is not yet valid"):
		return message + " (renew the server's certificate with logd tls cert create, or correct the clocks)"
	case inHandshake && isClosed:
		return "the connection was closed before TLS began. If you use kubectl port-forward or ssh -L, start that again. Otherwise " + noTLS
	case inHandshake && has("does not look like a TLS handshake"):
		return noTLS
	case inHandshake && has("x509: "):
		return message + " (the server's certificate is not trusted: give its CA with -ca-cert, and check the host in -address)"
	case has(preface) && has("HTTP/1.1"):
		return "the server responds in HTTP/1.1, as an admin port or a load balancer without gRPC does: check -address"
	case isClosed && has(preface, "failed to write client preface", "failed to write initial settings", "write: "):
		return "the server closed the connection, as it does if it expects TLS or other certificates: for a proxy, " + useTLS + "; " + NeedsTLS
	}
	return strings.Replace(message, preface, "", 1) + " (is it running, and is this the right -address and certificate?)"
}

// Code returns the name of err's gRPC status code, for people. Programs should use the error's reason, which package
// apierr reads.
func Code(err error) string { return status.Code(err).String() }
