package netlimit

import (
	"errors"
	"net"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// AcceptUntil passes the connections of lis to take. It returns nil once stopped is closed; whoever closes it must also close lis.
func AcceptUntil(lis net.Listener, stopped <-chan struct{}, take func(net.Conn)) error {
	for pause := time.Duration(0); !wait.IsClosed(stopped); {
		conn, err := lis.Accept()
		switch {
		case err == nil:
			pause = 0
			take(conn)
		case isTemporary(err):
			pause = min(2*pause+5*time.Millisecond, time.Second)
			wait.SleepUnless(pause, stopped)
		case !wait.IsClosed(stopped):
			return err
		}
	}
	return nil
}

// isTemporary returns whether a later Accept may succeed, as when the process has run out of file descriptors.
func isTemporary(err error) bool {
	var t interface{ Temporary() bool }
	return errors.As(err, &t) && t.Temporary()
}
