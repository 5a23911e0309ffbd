package tlsconf

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/logd-io/logd/internal/base/files"
)

// readCAs returns the certificates in a file of CAs. There is at least one.
func readCAs(path string) ([]*x509.Certificate, FilesError) {
	cas, fileErr := readCertificates("CA file", path, "CA certificate")
	if fileErr != nil {
		return nil, FilesError{fileErr}
	}
	return cas, nil
}

// readCertificates returns the certificates in a file, and fails if there are none. In error messages, label
// describes the file, and kind describes the certificates.
func readCertificates(label, path, kind string) ([]*x509.Certificate, *FileError) {
	text, fileErr := readPEM(label, path)
	if fileErr != nil {
		return nil, fileErr
	}
	certs, err := parseCertificates(text)
	if err == nil && len(certs) == 0 {
		err = fmt.Errorf("holds no %s in PEM form", kind)
	}
	if err != nil {
		return nil, &FileError{path, err}
	}
	return certs, nil
}

// checkCAs returns an error if cas contains only leaf certificates. A process that uses its own certificate as its CA
// accepts itself but no peer. A leaf certificate beside a CA does no harm, and a self-signed one is its own CA.
func checkCAs(cas []*x509.Certificate) error {
	for _, ca := range cas {
		if ca.IsCA || bytes.Equal(ca.RawIssuer, ca.RawSubject) {
			return nil
		}
	}
	if len(cas) == 0 {
		return nil
	}
	return fmt.Errorf("contains the certificate of %s, which is not a CA: the certificate of the CA belongs there", subjectOf(cas[0]))
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certs {
		pool.AddCert(c)
	}
	return pool
}

// isEncrypted returns whether a private key needs a passphrase.
func isEncrypted(key []byte) bool {
	for {
		var block *pem.Block
		block, key = pem.Decode(key)
		if block == nil {
			return false
		}
		if block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED") {
			return true
		}
	}
}

// matchingCertNumber returns the number of the certificate in a file that the private key belongs to, counted from
// 1. It returns 0 if there is none.
func matchingCertNumber(key, certs []byte) int {
	chain, err := parseCertificates(certs)
	if err != nil {
		return 0
	}
	for i, c := range chain {
		one := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
		if _, err := tls.X509KeyPair(one, key); err == nil {
			return i + 1
		}
	}
	return 0
}

// parseCertificates returns all certificates in a PEM text. It fails if the text ends with an incomplete one,
// since the file may still be being written.
func parseCertificates(text []byte) (certs []*x509.Certificate, err error) {
	for {
		var block *pem.Block
		block, text = pem.Decode(text)
		if block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d in it: %w", len(certs)+1, err)
		}
		certs = append(certs, c)
	}
	if bytes.Contains(text, []byte("-----BEGIN")) {
		return nil, fmt.Errorf("the text after certificate %d in it is damaged or cut short", len(certs))
	}
	return certs, nil
}

func readFile(label, path string) ([]byte, *FileError) {
	if path == "" {
		return nil, &FileError{label, errors.New("no path given")}
	}
	b, err := files.ReadPEM(path)
	if err != nil {
		return nil, &FileError{path, fmt.Errorf("read %s: %w", label, files.Cause(err))}
	}
	return b, nil
}

// readPEM reads a PEM file and corrects two common mistakes: indented lines, as in YAML, and a missing newline between
// concatenated files.
func readPEM(label, path string) ([]byte, *FileError) {
	b, fileErr := readFile(label, path)
	return normalizePEM(b), fileErr
}

func normalizePEM(text []byte) []byte {
	text = bytes.ReplaceAll(text, []byte("----------BEGIN "), []byte("-----\n-----BEGIN "))
	lines := bytes.Split(text, []byte("\n"))
	for i := range lines {
		lines[i] = bytes.TrimSpace(lines[i])
	}
	return bytes.Join(lines, []byte("\n"))
}

// readKey reads a key file and corrects the same mistakes as readPEM. It refuses a file that others can read.
func readKey(path string) ([]byte, *FileError) {
	b, fileErr := readSecret("key file", path)
	return normalizePEM(b), fileErr
}

// readSecret reads a file and refuses it if others can access it or its group can write it.
func readSecret(label, path string) ([]byte, *FileError) {
	b, fileErr := readFile(label, path)
	if fileErr != nil {
		return nil, fileErr
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, &FileError{path, fmt.Errorf("stat %s: %w", label, files.Cause(err))}
	}
	if err := files.CheckSecretMode(label, info.Mode()); err != nil {
		return nil, &FileError{path, err}
	}
	return b, nil
}
