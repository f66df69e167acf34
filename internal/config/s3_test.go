package config

import "testing"

func TestS3SettingsAreValidatedAndResolved(t *testing.T) {
	for _, c := range []struct {
		settings    S3
		http, https string
		wrong       bool
	}{
		{settings: S3{}, http: "10.0.0.1:9000", https: "10.0.0.1:9443"},
		{settings: S3{HTTP: "off", HTTPS: ":443", Domains: []string{"S3.Example.com."}}, https: ":443"},
		{settings: S3{HTTP: "off", HTTPS: "off"}},
		{settings: S3{HTTP: "9000"}, wrong: true},
		{settings: S3{HTTP: "10.0.0.1:9443"}, wrong: true},
		{settings: S3{Key: "key.pem"}, wrong: true},
		{settings: S3{Domains: []string{"*.example.com"}}, wrong: true},
		{settings: S3{Domains: []string{"10.0.0.1"}}, wrong: true},
	} {
		var a all
		g := &Gateway{Portals: []string{"10.0.0.1:3260"}}
		c.settings.validate(g, &source{}, &a)
		if http, https := g.S3Addresses(); (a.err() != nil) != c.wrong || !c.wrong && (http != c.http || https != c.https) {
			t.Errorf("%+v: got %q, %q, %v", c.settings, http, https, a.err())
		}
	}
}
