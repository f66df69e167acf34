package console

import (
	"crypto/tls"
	"log/slog"
	"sync"
	"time"
)

// certificateAge is how long the files of a certificate are not read again.
const certificateAge = 10 * time.Second

// CertificateFiles returns what gives the certificate in two PEM files, which may be renewed at
// any time. While they do not fit each other, the last one that did is given.
func CertificateFiles(certificate, key string, log *slog.Logger) func() (*tls.Certificate, error) {
	var (
		mu   sync.Mutex
		read time.Time
		last *tls.Certificate
		err  error
	)
	return func() (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(read) >= certificateAge {
			read = time.Now()
			var c tls.Certificate
			if c, err = tls.LoadX509KeyPair(certificate, key); err == nil {
				last = &c
			} else {
				log.Warn("cannot load a TLS certificate; check the files that the node's configuration names", "certificate", certificate, "key", key, "err", err)
			}
		}
		if last == nil {
			return nil, err
		}
		return last, nil
	}
}
