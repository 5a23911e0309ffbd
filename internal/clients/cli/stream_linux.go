package cli

import "golang.org/x/sys/unix"

// Pipe returns the state of a pipe. The calls that it makes fail only for a closed file, whose state is zero.
func (s Stream) Pipe() (state PipeState) {
	conn, err := s.file.SyscallConn()
	if err != nil || !s.IsPipe() {
		return state
	}
	_ = conn.Control(func(fd uintptr) {
		// Closed comes first, so that Unread is final if Closed is set.
		events := []unix.PollFd{{Fd: int32(fd)}}
		_, _ = unix.Poll(events, 0)
		unread, _ := unix.IoctlGetUint32(int(fd), unix.TIOCINQ)
		state = PipeState{Unread: int(unread), Closed: events[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0}
	})
	return state
}
