package testutil

import "sync"

// List is a list that a test replaces while the tested code watches it, such as the members of gossip.
type List[T any] struct {
	mu      sync.Mutex
	items   []T           // guarded by mu
	changed chan struct{} // guarded by mu
}

// NewList returns a list of the items.
func NewList[T any](items ...T) *List[T] {
	return &List[T]{items: items, changed: make(chan struct{})}
}

// Items returns the current items.
func (l *List[T]) Items() []T {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.items
}

// Changes returns a channel that the next Set closes.
func (l *List[T]) Changes() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

// Set replaces the items.
func (l *List[T]) Set(items ...T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.items = items
	close(l.changed)
	l.changed = make(chan struct{})
}
