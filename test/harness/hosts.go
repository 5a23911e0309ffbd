package harness

import (
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
)

// Hosts are network namespaces, one per process. They need root.
type Hosts struct {
	Bridge string // the network bridge that connects the hosts; the caller creates it
}

// Address returns the address of host i. Nodes begin at 1, proxies at 101.
func (*Hosts) Address(i int) string { return "10.77.0." + strconv.Itoa(i) }

// Command makes host i and returns the command line that starts argv on it.
func (h *Hosts) Command(i int, argv []string) ([]string, error) {
	ns := fmt.Sprintf("h%d", i)
	outside := fmt.Sprintf("v%d", i)
	err := errors.Join(
		IP("netns add "+ns),
		IP("link add "+outside+" type veth peer name eth0 netns "+ns),
		IP("link set "+outside+" master "+h.Bridge+" up"),
		IP("-n "+ns+" addr add "+h.Address(i)+"/24 dev eth0"),
		IP("-n "+ns+" link set eth0 up"),
		IP("-n "+ns+" link set lo up"),
	)
	return append([]string{"ip", "netns", "exec", ns}, argv...), err
}

// IP runs the program ip.
func IP(args string) error {
	out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("ip %s: %w: %s", args, err, out)
	}
	return nil
}
