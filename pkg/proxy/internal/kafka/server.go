// Package kafka serves Kafka's protocol. The proxy poses as a cluster of one broker, and hides failovers by holding
// requests. It keeps nothing beyond a connection. DESIGN.md has the invariants.
package kafka

import (
	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/observe/loglimit"
	"github.com/logd-io/logd/pkg/proxy/consume"
	"github.com/logd-io/logd/pkg/proxy/produce"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/proxy/session"
)

// Config is what a Server needs of its proxy.
type Config struct {
	Relay    *relay.Relay
	Sessions *session.Store
	Produces *produce.Service
	Reads    *consume.Service
	Logger   hclog.Logger

	MaxBatchBytes int // the largest batch after translation, at most record.MaxKafkaBatch
}

// Server serves the connections of Kafka's clients.
type Server struct {
	Config

	refusals loglimit.Limiter[refusalKind]
}
