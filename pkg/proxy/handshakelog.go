package proxy

import (
	"errors"
	"net"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// handshakeLog logs the failed handshakes of a listener, with one warning a minute. The two mistakes that a client cannot
// diagnose by itself have warnings of their own, so that other failures, such as a port scan, do not hide their remedies.
type handshakeLog struct {
	logger                    hclog.Logger
	oldTLS, wrongPort, others netlimit.Failures
}

func (l *handshakeLog) failed(remote net.Addr, err error) {
	kind := &l.others
	switch {
	case errors.Is(err, errOldTLS):
		kind = &l.oldTLS
	case errors.Is(err, errNotKafkaPort):
		kind = &l.wrongPort
	}
	kind.Log(l.logger, remote, tlsconf.Explain(err))
}
