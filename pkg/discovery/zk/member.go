package zk

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/base/syntax"
)

// MemberPrefix begins the names of members. ZooKeeper appends ten digits.
const MemberPrefix = "member_"

// Alive is the status of a member that serves.
const Alive = "ALIVE"

const (
	maxMemberBytes = 16 << 10 // the largest member in bytes; they usually have one or two hundred
	maxHostLen     = 253
)

// Endpoint is the address of a listener.
type Endpoint struct {
	Host string `json:"host"`
	Port int    `json:"port"`
}

// Member is one server of a serverset, in the JSON format of com.twitter.common's ServerSets.
type Member struct {
	Service    Endpoint            `json:"serviceEndpoint"`
	Additional map[string]Endpoint `json:"additionalEndpoints"`
	Status     string              `json:"status"`
	Shard      *int                `json:"shard,omitempty"`
}

// NewMember returns a live member with the address addr, a host:port.
func NewMember(addr string) (Member, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return Member{}, err
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		return Member{}, fmt.Errorf("address %s: %w", addr, err)
	}
	m := Member{Service: Endpoint{Host: host, Port: n}, Additional: map[string]Endpoint{}, Status: Alive}
	_, err = m.Addr()
	return m, err
}

// ParseMember decodes the data of a member's znode.
func ParseMember(data []byte) (m Member, err error) {
	if len(data) > maxMemberBytes {
		return m, fmt.Errorf("%d bytes exceed the limit of %d", len(data), maxMemberBytes)
	}
	if err := json.Unmarshal(data, &m); err != nil {
		return m, err
	}
	_, err = m.Addr()
	return m, err
}

// Data encodes the member for ParseMember.
func (m Member) Data() ([]byte, error) { return json.Marshal(m) }

// Addr returns the host:port of the service endpoint.
func (m Member) Addr() (string, error) {
	host, port := m.Service.Host, m.Service.Port
	switch {
	case host == "":
		return "", errors.New("serviceEndpoint has no host")
	case len(host) > maxHostLen || !syntax.IsVisible(host) || strings.ContainsAny(host, "[]/"):
		return "", fmt.Errorf("serviceEndpoint has the invalid host %.40q", host)
	case port < 1 || port > 65535:
		return "", fmt.Errorf("serviceEndpoint has the invalid port %d", port)
	}
	return net.JoinHostPort(host, strconv.Itoa(port)), nil
}
