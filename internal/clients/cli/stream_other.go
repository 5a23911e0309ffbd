//go:build !linux

package cli

// Pipe returns the zero state: only Linux tells both ends of a pipe how much is unread.
func (Stream) Pipe() PipeState { return PipeState{} }
