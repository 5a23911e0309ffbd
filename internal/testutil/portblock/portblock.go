// Package portblock reserves ports on 127.0.0.1 among all tests that run on a machine.
//
// A server that gets its port from the system cannot count on binding it again after a restart: the system may have
// given it to another listener or to an outgoing connection meanwhile. The system never chooses the ports of a block,
// since they lie below its range for that, which begins at 32768 on Linux and at 49152 on macOS.
//
// The package links only the standard library, so that the demo and the modules below test can use it.
package portblock

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"syscall"
)

// Size is the number of ports in a block.
const Size = 19

const (
	lowest = 10000
	stride = Size + 1 // the port after a block is its lock
	blocks = 500
)

// Block is Size consecutive ports on 127.0.0.1, for TCP and UDP.
type Block struct {
	First int
	lock  net.Listener // the kernel releases it when the process ends
}

// Reserve reserves a block in which no port is in use, until Close.
func Reserve() (*Block, error) {
	var err error
	// In a random order, a released block stays unused for a while, so late packets seldom reach another test.
	for _, i := range rand.Perm(blocks) {
		var b *Block
		b, err = reserveAt(lowest + i*stride)
		if err == nil {
			return b, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	return nil, fmt.Errorf("reserve %d ports between %d and %d: %w", Size, lowest, lowest+blocks*stride, err)
}

func reserveAt(first int) (*Block, error) {
	lock, err := net.Listen("tcp", Addr(first+Size))
	if err != nil {
		return nil, err
	}
	// Programs that know nothing of the lock, such as a database, may use a port of the block.
	for port := first; port < first+Size; port++ {
		if err := errors.Join(tryBind(syscall.SOCK_STREAM, port), tryBind(syscall.SOCK_DGRAM, port)); err != nil {
			return nil, errors.Join(err, lock.Close())
		}
	}
	return &Block{First: first, lock: lock}, nil
}

// tryBind binds a socket of that kind to the port, and closes it.
func tryBind(kind, port int) error {
	// A child process that began now would have a copy of the socket until its exec, and so keep the port in use.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	socket, err := syscall.Socket(syscall.AF_INET, kind, 0)
	if err != nil {
		return err
	}
	if kind == syscall.SOCK_STREAM { // as net.Listen does, so that closed connections in TIME_WAIT do not count
		err = syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	}
	if err == nil {
		err = syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})
	}
	return errors.Join(err, syscall.Close(socket))
}

// Close releases the block. It is idempotent.
func (b *Block) Close() { _ = b.lock.Close() }

// Addr returns the host:port of a port on 127.0.0.1.
func Addr(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
