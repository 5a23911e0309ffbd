package dispatch

import (
	"errors"
	"time"

	"github.com/logd-io/logd/pkg/record"
)

const (
	// offerTime is how long records are kept for a worker whose proxy had no memory for them. Without that, every waiting
	// worker would be woken for the same record.
	offerTime = 2 * time.Second
	// deliveryOverhead is the most that a response adds to a record.
	deliveryOverhead = record.MaxDone + 64
)

// ErrTooLarge says that the response would exceed ReceiveRequest.SizeLimit. That costs its records no attempt.
var ErrTooLarge = errors.New("the records exceed the size that the caller accepts")

// settle starts the leases of the picked records. If the receiver cannot take them, they stay on offer for a short time.
func (p *pick) settle() error {
	if p.sizeLimit > 0 && p.bytes+len(p.deliveries)*deliveryOverhead > p.sizeLimit {
		p.deliveries = nil
		return ErrTooLarge
	}
	for i := range p.deliveries {
		d := &p.deliveries[i]
		if s := p.q.find(&p.ConsumerView, d.Receipt.Offset); s.isOffer {
			s.isOffer, s.until, d.Lease = false, p.now.Add(p.Consumer.Lease), p.Consumer.Lease
		}
	}
	return nil
}
