package proxy

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// maxUpstreams bounds the values of the label upstream. New nodes replace those that have left,
	// since their ids never come back.
	maxUpstreams = 64
	// The label value "none" is for calls that no node is known to have served. The value "other" is for methods and
	// nodes that have no label value of their own.
	labelNone  = "none"
	labelOther = "other"
)

// callSeries caches the series of calls. A lookup in the vecs would cost more than all the other counting for a call.
type callSeries struct {
	calls       *prometheus.CounterVec
	seconds     *prometheus.HistogramVec
	rateLimited *prometheus.CounterVec
	holder      *route.Holder

	cache atomic.Pointer[map[callKey]callHandles] // immutable; replaced under mu

	mu        sync.Mutex
	upstreams map[string]bool // the ids of the nodes that have series; guarded by mu
}

type callKey struct {
	method   string
	code     codes.Code
	upstream string // empty: none
}

type callHandles struct {
	total       prometheus.Counter
	seconds     prometheus.Observer // nil for a stream
	rateLimited prometheus.Counter  // calls refused at a rate limit; nil except for RESOURCE_EXHAUSTED
}

// count counts a call that ended with err.
func (h callHandles) count(err error) {
	h.total.Inc()
	if h.rateLimited == nil {
		return
	}
	if info, _ := apierr.From(err); info.Metadata[apierr.KeyLimit] != "" {
		h.rateLimited.Inc()
	}
}

func (s *callSeries) init(calls *prometheus.CounterVec, seconds *prometheus.HistogramVec, rateLimited *prometheus.CounterVec, holder *route.Holder) {
	s.calls = calls
	s.seconds = seconds
	s.rateLimited = rateLimited
	s.holder = holder
	s.cache.Store(&map[callKey]callHandles{})
	s.upstreams = map[string]bool{}
}

// of returns the series for calls with these labels. The unary flag must always be the same for a method.
func (s *callSeries) of(method string, unary bool, code codes.Code, upstream string) callHandles {
	key := callKey{method, code, upstream}
	if h, ok := (*s.cache.Load())[key]; ok {
		return h
	}
	return s.add(key, unary)
}

func (s *callSeries) add(key callKey, unary bool) callHandles {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Calls read the cache without a lock, so only a copy may change.
	cache := maps.Clone(*s.cache.Load())
	label := key.upstream
	switch {
	case label == "":
		label = labelNone
	case s.upstreams[label]:
	default:
		if len(s.upstreams) >= maxUpstreams {
			s.dropRemovedNodes(cache)
		}
		if len(s.upstreams) < maxUpstreams {
			s.upstreams[label] = true
		} else {
			label = labelOther
		}
	}
	h := callHandles{total: s.calls.WithLabelValues(key.method, key.code.String(), label)}
	if unary {
		h.seconds = s.seconds.WithLabelValues(key.method, key.code.String(), label)
	}
	if key.code == codes.ResourceExhausted {
		h.rateLimited = s.rateLimited.WithLabelValues(key.method, label)
	}
	// Caching a node without a label of its own would let the cache grow without bound.
	if label != labelOther {
		cache[key] = h
		s.cache.Store(&cache)
	}
	return h
}

// dropRemovedNodes deletes the series of the nodes that have left the routing table.
// The caller holds mu.
func (s *callSeries) dropRemovedNodes(cache map[callKey]callHandles) {
	nodes := s.holder.Load().Nodes
	for id := range s.upstreams {
		if nodes[id] != nil {
			continue
		}
		delete(s.upstreams, id)
		s.calls.DeletePartialMatch(prometheus.Labels{"upstream": id})
		s.seconds.DeletePartialMatch(prometheus.Labels{"upstream": id})
		s.rateLimited.DeletePartialMatch(prometheus.Labels{"upstream": id})
		// A cached handle would go on counting into a series that is no longer exported.
		maps.DeleteFunc(cache, func(k callKey, _ callHandles) bool { return k.upstream == id })
	}
}
