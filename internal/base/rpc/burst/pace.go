package burst

import "time"

const (
	paceInterval = time.Second
	// fastBytes is more than the largest window of grpc-go, 16 MiB. So a client that never reads does not count as fast.
	fastBytes = 20 << 20
	// slowBytes is far below fastBytes, so that a steady reader does not change sides again and again.
	slowBytes = 4 << 20
)

// Pace tells whether a reader keeps up. Only such a reader gets large transfers: it frees their memory at once, whereas a
// slow one would hold it. A reader is fast once it takes 20 MiB within a second, and until it takes less than 4 MiB in one.
//
// The zero value is slow, and so is nil. A Pace is not safe for concurrent use.
type Pace struct {
	began  time.Time // the current interval
	bytes  int       // taken since then
	isFast bool
}

// Note counts bytes that go to the reader.
func (p *Pace) Note(bytes int) {
	if p == nil {
		return
	}
	if time.Since(p.began) >= paceInterval {
		*p = Pace{began: time.Now(), isFast: p.IsFast()}
	}
	p.bytes += bytes
	if p.bytes >= fastBytes {
		p.isFast = true
	}
}

// IsFast returns whether the reader keeps up.
func (p *Pace) IsFast() bool {
	if p == nil || !p.isFast {
		return false
	}
	age := time.Since(p.began)
	return age < paceInterval || age < 2*paceInterval && p.bytes >= slowBytes
}
