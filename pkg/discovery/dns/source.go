package dns

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/net/lookup"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/pkg/discovery"
)

const (
	// DefaultInterval is the time between two lookups if Config sets none.
	DefaultInterval = 10 * time.Second

	maxNodes = 256 // how many addresses of a response are used
	// lookupTimeout limits one lookup over all name servers and search domains. Go's resolver waits
	// five seconds for each name server that is silent.
	lookupTimeout = 20 * time.Second
)

// Resolver is the part of a *net.Resolver that the source uses.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

// Config says which name to look up, and how.
type Config struct {
	Name     string        // if it ends in a dot, search domains are not tried
	Port     int           // the port of each address of Name
	SRV      bool          // look up the SRV records of Name, and ignore Port
	Interval time.Duration // 0: DefaultInterval

	Resolver Resolver     // nil: asks the system's name servers, without waiting for silent ones
	Logger   hclog.Logger // nil: quiet
	Failed   func()       // called for each failure; may be nil
}

// Source looks a name up again and again.
type Source struct{ cfg Config }

// New returns a Source. It fails if cfg has no name or no valid port.
func New(cfg Config) (*Source, error) {
	switch {
	case cfg.Name == "":
		return nil, errors.New("no name to look up")
	case !cfg.SRV && (cfg.Port < 1 || cfg.Port > 65535):
		return nil, fmt.Errorf("port %d of %s is not a port number", cfg.Port, cfg.Name)
	}
	if cfg.Interval <= 0 {
		cfg.Interval = DefaultInterval
	}
	if cfg.Resolver == nil {
		cfg.Resolver = new(lookup.Resolver)
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Failed == nil {
		cfg.Failed = func() {}
	}
	return &Source{cfg: cfg}, nil
}

// Run implements discovery.Source. It sends nothing until the name has an address.
func (s *Source) Run(ctx context.Context, up chan<- []discovery.Node) error {
	sender := discovery.NewSender(up)
	var logged string
	backoff := wait.ServiceBackoff()
	for {
		set, err := s.lookup(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		next := s.cfg.Interval - s.cfg.Interval/10 + rand.N(max(s.cfg.Interval/5, 1))
		state := "DNS returned the addresses of the nodes"
		if err != nil {
			state = "the DNS lookup of the nodes failed; the known nodes stay in use"
			s.cfg.Failed()
			// At first, retry sooner than the interval. Later, the pause may exceed a short
			// interval.
			next = backoff.Next()
		} else {
			backoff.Reset()
			if len(set) > maxNodes {
				state = "the name has too many addresses; the proxy uses only some"
				err = fmt.Errorf("%d addresses, of which %d are used", len(set), maxNodes)
				set = set[:maxNodes]
			}
			if err := sender.SendIfChanged(ctx, set); err != nil {
				return err
			}
		}
		s.logState(state, logged, err)
		logged = state
		if err := wait.Sleep(ctx, next); err != nil {
			return err
		}
	}
}

// logState logs a state. If the state has not changed, it logs at debug level.
func (s *Source) logState(state, last string, err error) {
	level := hclog.Info
	args := []any{"name", s.cfg.Name}
	if err != nil {
		level = hclog.Warn
		args = append(args, "err", err)
	}
	if state == last {
		level = hclog.Debug
	}
	s.cfg.Logger.Log(level, state, args...)
}

// lookup returns the nodes of the name, at least one.
func (s *Source) lookup(ctx context.Context) ([]discovery.Node, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, lookupTimeout, fmt.Errorf("no response in %s", lookupTimeout))
	defer cancel()
	var set []discovery.Node
	var err error
	if s.cfg.SRV {
		var records []*net.SRV
		// Some records can be valid even if there is an error.
		_, records, err = s.cfg.Resolver.LookupSRV(ctx, "", "", s.cfg.Name)
		for _, r := range records {
			// RFC 2782: the name "." says that there is no such service.
			if host := strings.TrimSuffix(r.Target, "."); host != "" && r.Port != 0 {
				set = append(set, discovery.Node{RPCAddr: net.JoinHostPort(host, strconv.Itoa(int(r.Port)))})
			}
		}
	} else {
		var addrs []netip.Addr
		addrs, err = s.cfg.Resolver.LookupNetIP(ctx, "ip", s.cfg.Name)
		for _, a := range addrs {
			set = append(set, discovery.Node{RPCAddr: net.JoinHostPort(a.Unmap().String(), strconv.Itoa(s.cfg.Port))})
		}
	}
	switch {
	case len(set) > 0:
		return discovery.Set(set), nil
	case err == nil:
		return nil, errors.New("the response is empty")
	}
	return nil, err
}
