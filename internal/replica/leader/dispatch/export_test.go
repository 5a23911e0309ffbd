package dispatch

import "github.com/logd-io/logd/internal/replica/state/machine"

// AssumeEvicted makes a queue act as if it had met a due job whose record is in the bucket.
func (d *Dispatcher) AssumeEvicted(c *machine.Consumer) {
	d.current.Load().peek(c, func(r *round) { r.hasEvicted = true })
}
