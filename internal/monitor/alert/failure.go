package alert

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// A node reports a failed delivery as text. These prefixes tell the sender how to continue.
// Any other text means that the receiver takes no message at present.
const (
	// rejectedPrefix: the receiver will never accept this message.
	rejectedPrefix = "message rejected: "
	// failedPrefix: the receiver got the message and failed, perhaps because of its content.
	failedPrefix = "receiver failed: "
	// deferredPrefix is followed by a duration and a colon: the receiver asks for a pause.
	deferredPrefix = "retry after "
)

const (
	// failuresMax is after how many failures of a receiver in a row a message counts as rejected.
	// That takes about 20 minutes with the default settings.
	failuresMax = 10
	// deferMax is the longest pause that a receiver can ask for.
	deferMax = time.Hour
)

func rejected(err error) error       { return fmt.Errorf("%s%w", rejectedPrefix, err) }
func receiverFailed(err error) error { return fmt.Errorf("%s%w", failedPrefix, err) }

func isRejected(problem string) bool { return strings.HasPrefix(problem, rejectedPrefix) }
func isFailed(problem string) bool   { return strings.HasPrefix(problem, failedPrefix) }

// deferral returns the pause that a receiver has asked for, or 0.
func deferral(problem string) time.Duration {
	rest, ok := strings.CutPrefix(problem, deferredPrefix)
	text, _, _ := strings.Cut(rest, ":")
	d, err := time.ParseDuration(text)
	if !ok || err != nil {
		return 0
	}
	return min(max(d, 0), deferMax)
}

// httpFailure classifies a response that is not a success.
func httpFailure(server string, reply *http.Response) error {
	err := fmt.Errorf("%s returned HTTP %d %s", server, reply.StatusCode, http.StatusText(reply.StatusCode))
	if d := retryAfter(reply.Header); d > 0 {
		return fmt.Errorf("%s%v: %w", deferredPrefix, d, err)
	}
	switch reply.StatusCode {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return rejected(err)
	case http.StatusForbidden, http.StatusNotAcceptable, http.StatusConflict, http.StatusInternalServerError:
		return receiverFailed(err)
	}
	return err
}

// retryAfter reads the header Retry-After (RFC 9110 §10.2.3), rounded up to seconds. A date counts
// from the server's own time. Some servers send fractions of a second.
func retryAfter(h http.Header) time.Duration {
	text := strings.TrimSpace(h.Get("Retry-After"))
	seconds, err := strconv.ParseFloat(text, 64)
	if err != nil {
		until, err := http.ParseTime(text)
		if err != nil {
			return 0
		}
		now, err := http.ParseTime(h.Get("Date"))
		if err != nil {
			now = time.Now()
		}
		seconds = until.Sub(now).Seconds()
	}
	if seconds > 0 { // false for NaN
		return (time.Duration(min(seconds, deferMax.Seconds())*float64(time.Second)) + time.Second - 1).Truncate(time.Second)
	}
	return 0
}
