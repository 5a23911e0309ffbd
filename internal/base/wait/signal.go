package wait

// Signal wakes the goroutines that wait for the next event. It allocates a channel only when a goroutine waits.
// The zero value is ready for use. Both methods write, so the caller holds an exclusive lock.
type Signal struct{ c chan struct{} }

// Next returns a channel that the next Fire closes.
func (s *Signal) Next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

// Fire closes the channel that Next has returned since the last Fire, if there is one.
func (s *Signal) Fire() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}
