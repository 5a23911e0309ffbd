package harness

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"syscall"
)

// Subnet is the loopback addresses 127.a.b.1 to 127.a.b.253, reserved among all processes of the machine.
type Subnet struct {
	a, b byte
	lock net.Listener // on the subnet's address 254; the kernel releases it when the process ends
}

// ReserveSubnet reserves a free subnet until Close. It leaves 127.0.x.x to people and their development clusters.
func ReserveSubnet() (_ *Subnet, err error) {
	const lockPort, tries = "8499", 100
	for range tries {
		s := &Subnet{a: byte(1 + rand.N(254)), b: byte(rand.N(256))}
		s.lock, err = net.Listen("tcp", net.JoinHostPort(s.Host(254), lockPort))
		if err == nil {
			return s, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	return nil, fmt.Errorf("reserve loopback addresses: %w", err)
}

// Host returns address i of the subnet.
func (s *Subnet) Host(i int) string { return net.IPv4(127, s.a, s.b, byte(i)).String() }

// Close releases the subnet. It is idempotent.
func (s *Subnet) Close() { _ = s.lock.Close() }
