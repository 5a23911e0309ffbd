package catalog

import "github.com/logd-io/logd/pkg/commitlog"

// Watch is FindForClient for a reader that waits for many topics. The channel is closed when the topic may have grown, or is
// deleted.
func (c *Catalog) Watch(name string) (Topic, <-chan struct{}, error) {
	c.lockReadable(&c.mu)
	defer c.mu.Unlock()
	if c.closed {
		return Topic{}, nil, commitlog.ErrClosed
	}
	if err := c.checkRestore(name); err != nil {
		return Topic{}, c.changed.Next(), err
	}
	t, err := c.find(name)
	if s := c.slots[name]; s != nil {
		return t, s.grew.Next(), err
	}
	return t, c.changed.Next(), err
}
