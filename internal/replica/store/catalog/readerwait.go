package catalog

import "github.com/logd-io/logd/internal/wire/record"

// Changed returns a channel that is closed when the topic has got records in any partition, or is deleted. Take it before the
// Read that finds the end, or a record between the two would go unnoticed.
func (r *Reader) Changed() <-chan struct{} {
	c := r.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if ch := c.readerWaits[r.query.Topic]; ch != nil {
		return ch
	}
	ch := make(chan struct{})
	if c.byID[r.topicID] == nil { // nothing would remove the channel, and the next Read tells more
		close(ch)
		return ch
	}
	if c.readerWaits == nil {
		c.readerWaits = make(readerWaits)
	}
	c.readerWaits[r.query.Topic] = ch
	return ch
}

// readerWaits has the channels of Reader.Changed, by the topic's bare name. Catalog.mu guards it.
type readerWaits map[string]chan struct{}

// wake wakes the readers of the topic that has the named partition.
func (w readerWaits) wake(partition string) {
	if len(w) == 0 {
		return
	}
	name := record.BaseTopic(partition)
	if ch := w[name]; ch != nil {
		close(ch)
		delete(w, name)
	}
}

func (w readerWaits) wakeAll() {
	for _, ch := range w {
		close(ch)
	}
	clear(w)
}
