package main

// The container image has no certificate authorities, and a public issuer of tokens needs them. These apply only if the system has none.
import _ "golang.org/x/crypto/x509roots/fallback"
