// Verifies the chain in each directory with crypto/x509, and prints one line for each: "ok" or the error.
//
// Usage: verify tls|crl|tsa DIRECTORY...
package main

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func der(dir, file string) []byte {
	block, _ := pem.Decode(must(os.ReadFile(filepath.Join(dir, file))))
	return block.Bytes
}

// Verify does not consult CRLs, so applications do this themselves.
func checkCRL(der []byte, issuer, subject *x509.Certificate) error {
	crl := must(x509.ParseRevocationList(der))
	if err := crl.CheckSignatureFrom(issuer); err != nil {
		return err
	}
	for _, entry := range crl.RevokedCertificates {
		if entry.SerialNumber.Cmp(subject.SerialNumber) == 0 {
			return errors.New("revoked")
		}
	}
	return nil
}

func verify(mode, dir string) error {
	var chain []*x509.Certificate
	for _, file := range []string{"ca.pem", "chain.pem"} {
		text := must(os.ReadFile(filepath.Join(dir, file)))
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			certificate, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return err
			}
			chain = append(chain, certificate)
		}
	}
	root, leaf, issuer := chain[0], chain[1], chain[2]
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	options.Roots.AddCert(root)
	for _, certificate := range chain[2:] {
		options.Intermediates.AddCert(certificate)
	}
	if mode == "tsa" {
		options.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageTimeStamping}
	} else if len(leaf.DNSNames) > 0 {
		options.DNSName = leaf.DNSNames[0]
	}
	if _, err := leaf.Verify(options); err != nil || mode != "crl" {
		return err
	}
	if err := checkCRL(der(dir, "root.crl"), root, issuer); err != nil {
		return err
	}
	return checkCRL(der(dir, "issuer.crl"), issuer, leaf)
}

func main() {
	for _, dir := range os.Args[2:] {
		if err := verify(os.Args[1], dir); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("ok")
		}
	}
}
