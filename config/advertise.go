package config

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	sockaddr "github.com/hashicorp/go-sockaddr"

	"github.com/logd-io/logd/internal/base/net/lookup"
)

// candidate is a private address of this machine.
type candidate struct {
	host, device    string
	isDown          bool // the device has no link
	isBridge        bool // the device is a bridge, usually for containers or virtual machines on this machine
	hasDefaultRoute bool // the default route uses the device
}

// advertised returns the host to advertise if the operator has set none. If a specific host is
// bound, it returns that one.
func advertised(bound, setting string) (string, error) {
	if !lookup.IsUnspecified(bound) {
		return bound, nil
	}
	all, err := sockaddr.GetPrivateInterfaces()
	if err != nil {
		return "", fmt.Errorf("look for an address to advertise: %w", err)
	}
	route := defaultDevice()
	candidates := make([]candidate, len(all))
	for i, a := range all {
		_, err := os.Stat(filepath.Join("/sys/class/net", a.Name, "bridge"))
		candidates[i] = candidate{
			host: (*sockaddr.ToIPAddr(a.SockAddr)).NetIP().String(), device: a.Name,
			isDown: a.Flags&net.FlagRunning == 0, isBridge: err == nil, hasDefaultRoute: a.Name == route,
		}
	}
	return chooseAddress(candidates, setting)
}

// chooseAddress returns the address at which other machines reach this one: that of the default route,
// or the only one. If there are several, the operator has to choose.
func chooseAddress(all []candidate, setting string) (string, error) {
	var found []candidate
	var named []string
	for _, c := range all {
		if c.hasDefaultRoute && !c.isDown {
			return c.host, nil
		}
		named = append(named, c.host+" of "+c.device)
		if !c.isDown && !c.isBridge {
			found = append(found, c)
		}
	}
	switch {
	case len(all) == 0:
		return "", fmt.Errorf("%s: required, since this machine has no private address", setting)
	case len(found) == 0 || found[0].device != found[len(found)-1].device:
		return "", fmt.Errorf("%s: required, since none of this machine's private addresses is the obvious choice: %s", setting, strings.Join(named, ", "))
	}
	return found[0].host, nil
}

// defaultDevice returns the device of the default route on Linux, or "".
func defaultDevice() string {
	f, err := os.Open("/proc/net/route")
	if err != nil {
		return ""
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		// Device, destination, gateway, flags, and more.
		if fields := strings.Fields(lines.Text()); len(fields) > 3 && fields[1] == "00000000" {
			return fields[0]
		}
	}
	return ""
}
