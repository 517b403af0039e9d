package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// login is the client of the suite logins: BOOTSTRAP CA_FILE, with one login per line of the input.
func login(arguments []string) {
	authority, err := os.ReadFile(arguments[1])
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fields := strings.Split(lines.Text(), "\t")
		err := roundTrip(fields[0], kgo.SeedBrokers(arguments[0]), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
			kgo.SASL(mechanism(fields[1], fields[2], fields[3], fields[4] == "true")))
		switch {
		case err == nil:
			fmt.Println("ok")
		// franz-go ends an OAUTHBEARER exchange by itself when the broker sends its error challenge.
		case errors.Is(err, kerr.SaslAuthenticationFailed), strings.Contains(err.Error(), "unexpected data in oauth response"):
			fmt.Println("refused")
		default:
			fmt.Println(strings.Join(strings.Fields(err.Error()), " "))
		}
	}
}

func mechanism(name, user, secret string, isToken bool) sasl.Mechanism {
	switch name {
	case "PLAIN":
		return plain.Auth{User: user, Pass: secret}.AsMechanism()
	case "OAUTHBEARER":
		return oauth.Auth{Token: secret}.AsMechanism()
	case "SCRAM-SHA-256":
		return scram.Auth{User: user, Pass: secret, IsToken: isToken}.AsSha256Mechanism()
	default:
		return scram.Auth{User: user, Pass: secret, IsToken: isToken}.AsSha512Mechanism()
	}
}

func roundTrip(topic string, options ...kgo.Opt) error {
	client, err := kgo.NewClient(append(options, kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := client.Ping(ctx); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(topic)}).FirstErr(); err != nil {
		return err
	}
	fetches := client.PollFetches(ctx)
	if err := fetches.Err(); err != nil {
		return err
	}
	if records := fetches.Records(); len(records) == 0 || string(records[0].Value) != topic {
		return errors.New("the record was not read back")
	}
	return nil
}
