package command

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/textenc"
)

// secretLineMax exceeds the length limit of every secret.
const secretLineMax = 8 << 10

// SecretLine returns the secret in a text without its line end. It refuses a text that would give a
// different secret than the one that its author sees.
func SecretLine(text []byte) ([]byte, error) {
	text = bytes.TrimRight(textenc.Decode(text), "\r\n")
	switch {
	case len(text) > secretLineMax:
		return nil, fmt.Errorf("the secret is longer than %d bytes", secretLineMax)
	case len(text) > 2 && bytes.Count(text, []byte{0}) >= len(text)/2:
		return nil, errors.New("the secret seems to be encoded as UTF-16: save it as UTF-8")
	case bytes.Contains(text, []byte("\ufffd")): // decoders, including textenc, write it for invalid input
		return nil, errors.New("the secret has a character that was damaged by a conversion between encodings: save it again as UTF-8")
	case bytes.ContainsAny(text, "\r\n"):
		return nil, errors.New("the secret has more than one line: remove all other lines")
	}
	return text, nil
}

// readSecretFile returns the secret in a file.
func readSecretFile(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(textenc.NewReader(f), 2*secretLineMax))
	if err != nil {
		return nil, err
	}
	if text, err = SecretLine(text); err != nil {
		return nil, cmderr.Usagef("%s: %v", file, err)
	}
	return text, nil
}
