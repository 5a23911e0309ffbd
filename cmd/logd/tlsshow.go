package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// certJSON is a certificate in the output of tls show -format json.
type certJSON struct {
	Kind           string    `json:"kind"` // certificate, CA
	Subject        string    `json:"subject"`
	Issuer         string    `json:"issuer"`
	Serial         string    `json:"serial"`
	Cluster        string    `json:"cluster"`
	Role           string    `json:"role,omitempty"`
	Name           string    `json:"name,omitempty"`
	DNS            []string  `json:"dns,omitempty"`
	IPs            []string  `json:"ips,omitempty"`
	NotBefore      time.Time `json:"not_before"`
	NotAfter       time.Time `json:"not_after"`
	IsExpiringSoon bool      `json:"ends_soon"`
	Uses           []string  `json:"uses"`
	Problems       []string  `json:"problems"` // why peers would refuse it
}

func tlsShowCommand() cli.Command {
	return cli.Command{
		Name:     "tls show",
		Synopsis: "Show certificates and their problems",
		Args:     "<file>",
		Long: `Shows each certificate in a PEM file: its holder, cluster and role, how long it is valid, and
what it can be used for. If peers would refuse it, the command shows why. With -ca, it also
checks the certificate against the CAs of the peers. It exits with 1 if a certificate has a
problem.`,
		Examples: "tls show -ca ca.pem node1.pem",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			ca := fs.String("ca", "", "`file` with the CAs of the peers. Default: not checked")
			var roles cli.SPIFFERoles
			roles.Flag(fs, env)
			format := cli.FormatFlag(fs)
			return func(_ context.Context, args []string) error {
				if len(args) != 1 {
					return cli.Usagef("give exactly one file")
				}
				mapping, err := roles.Mapping()
				if err != nil {
					return err
				}
				return tlsShow(env.Stdout, args[0], *ca, mapping, *format)
			}
		},
	}
}

func tlsShow(w io.Writer, file, ca string, mapping tlsconf.Mapping, format cli.Format) error {
	now := time.Now()
	reports, err := mapping.Inspect(file, ca, now)
	if err != nil {
		return err
	}
	shown := make([]certJSON, len(reports))
	hasProblems := false
	for i, r := range reports {
		shown[i] = newCertJSON(r, now)
		hasProblems = hasProblems || len(r.Problems) > 0
	}
	if format == cli.JSON {
		err = cli.WriteJSON(w, shown)
	} else {
		for _, s := range shown {
			if err = s.write(w, ca != "", now); err != nil {
				break
			}
		}
	}
	if err == nil && hasProblems {
		err = cli.ErrReported
	}
	return err
}

func newCertJSON(r tlsconf.Report, now time.Time) certJSON {
	c := r.Cert
	s := certJSON{
		Kind: "certificate", Subject: c.Subject.String(), Issuer: c.Issuer.String(), Serial: c.SerialNumber.Text(16),
		Cluster: r.Identity.Cluster, Role: string(r.Identity.Role), Name: r.Identity.Name, DNS: c.DNSNames,
		NotBefore: c.NotBefore.UTC(), NotAfter: c.NotAfter.UTC(), IsExpiringSoon: tlsconf.IsExpiringSoon(c, now),
		Uses: []string{}, Problems: append([]string{}, r.Problems...),
	}
	for _, ip := range c.IPAddresses {
		s.IPs = append(s.IPs, ip.String())
	}
	if r.CA {
		s.Kind = "CA"
		s.Uses = append(s.Uses, "sign certificates; each process that should trust them needs this CA in its ca_file")
		return s
	}
	s.Uses = append(s.Uses, r.Identity.Role.Uses()...)
	return s
}

// write prints the certificate for people.
func (s certJSON) write(w io.Writer, checked bool, now time.Time) error {
	var b strings.Builder
	line := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&b, "%14s: %s\n", name, value)
		}
	}
	fmt.Fprintf(&b, "==> %s %q\n", s.Kind, s.Subject)
	line("Role", s.Role)
	line("Name", s.Name)
	cluster := s.Cluster
	if cluster == "" {
		cluster = "any: it names none"
	}
	line("Cluster", cluster)
	line("DNS names", strings.Join(s.DNS, ", "))
	line("IP addresses", strings.Join(s.IPs, ", "))
	line("Issued by", s.Issuer)
	line("Serial number", s.Serial)
	line("Valid from", s.NotBefore.Format(time.RFC3339))
	until := s.NotAfter.Format(time.RFC3339) + " (" + tlsconf.TimeLeft(s.NotAfter, now) + ")"
	if s.IsExpiringSoon {
		until += "; replace it soon"
	}
	line("Valid until", until)
	for _, use := range s.Uses {
		line("Good to", use)
	}
	for _, p := range s.Problems {
		line("REFUSED", p)
	}
	switch {
	case len(s.Problems) > 0:
	case checked:
		line("Peers", "take it")
	default:
		line("Peers", "accept it if they have its CA (check that with -ca <file>)")
	}
	_, err := io.WriteString(w, b.String())
	return err
}
