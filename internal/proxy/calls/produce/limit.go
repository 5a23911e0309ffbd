package produce

import (
	"errors"
	"sync"

	"github.com/logd-io/logd/internal/base/wait"
)

// These errors are the reasons why there is no capacity for a record.
var (
	errFull  = errors.New("the proxy has reached its limit of held produces")
	errShare = errors.New("this client has too many produces waiting at the proxy")
)

// isAtCapacity returns whether err means that a bound is reached.
func isAtCapacity(err error) bool { return errors.Is(err, errFull) || errors.Is(err, errShare) }

// load is a number of records and their bytes.
type load struct {
	count int
	bytes int64
}

func (l *load) add(m load) {
	l.count += m.count
	l.bytes += m.bytes
}
func (l *load) sub(m load) {
	l.count -= m.count
	l.bytes -= m.bytes
}

// limiter bounds the records without an outcome that the proxy holds for its clients.
//
// One client may hold at most as much as is still free. So a single client gets half of the bounds, two clients that
// send at full speed get a third each, and there is always capacity for another client. (Dynamic thresholds: Choudhury and
// Hahne, IEEE/ACM ToN 1998, with factor 1.) Streams share half of the bounds in the same way. The proxy can make a
// stream wait but not a unary call, so streams leave capacity for unary calls.
type limiter struct {
	capacity load

	mu      sync.Mutex
	all     load        // guarded by mu
	streams load        // the share of the total that came from streams; guarded by mu
	freed   wait.Signal // fired when records are released; guarded by mu
}

func newLimiter(capacity load) *limiter { return &limiter{capacity: capacity} }

// take counts one more record of n bytes for a client with the given load, or returns errFull or errShare. A record
// always fits if the proxy holds no other.
func (l *limiter) take(clientLoad load, n int, stream bool) error {
	added := load{1, int64(n)}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := checkFits(clientLoad, added, l.all, l.capacity); err != nil {
		return err
	}
	if stream {
		if err := checkFits(clientLoad, added, l.streams, load{(l.capacity.count + 1) / 2, l.capacity.bytes / 2}); err != nil {
			return err
		}
		l.streams.add(added)
	}
	l.all.add(added)
	return nil
}

// checkFits checks the limit of all records, then the client's share.
func checkFits(clientLoad, added, all, capacity load) error {
	free := capacity
	free.sub(all)
	switch {
	case all.count == 0:
		// A record above the bound on bytes could otherwise never be sent.
	case free.count < 1 || free.bytes < added.bytes:
		return errFull
	case free.count <= clientLoad.count || free.bytes-added.bytes < clientLoad.bytes:
		return errShare
	}
	return nil
}

// release subtracts the load of finished records: their total, and the share of it that came from streams.
func (l *limiter) release(all, streams load) {
	if all == (load{}) {
		return
	}
	l.mu.Lock()
	l.all.sub(all)
	l.streams.sub(streams)
	l.freed.Fire()
	l.mu.Unlock()
}

// released returns a channel that is closed at the next release.
func (l *limiter) released() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.freed.Next()
}

func (l *limiter) held() load {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all
}
