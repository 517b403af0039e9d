package highwater

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// Unlike the default transport, this one has no proxy.
var transport = &http.Transport{DisableKeepAlives: true}

// object is a JSON object of the control API, which docs/reference/controls.yaml describes.
type object = map[string]any

// call returns the response of a control, or ends the test.
func call[Response any](b *Broker, method, path string, body any) Response {
	b.t.Helper()
	var response Response
	if err := b.request(method, path, body, &response); err != nil {
		b.t.Fatalf("highwater: %s %s: %v", method, path, err)
	}
	return response
}

func wait[Response any](b *Broker, name string, fields object, timeout time.Duration) Response {
	b.t.Helper()
	patient := *b
	patient.timeout += timeout
	fields["timeout_ms"] = timeout.Milliseconds()
	return call[Response](&patient, "POST", "/wait/"+name, fields)
}

func (b *Broker) request(method, path string, body, result any) error {
	content, err := json.Marshal(body)
	if err != nil {
		return err
	}
	if body == nil {
		content = nil
	}
	request, err := http.NewRequest(method, b.ControlURL+path, bytes.NewReader(content))
	if err != nil {
		return err
	}
	client := http.Client{Transport: transport, Timeout: b.timeout}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		return json.UnmarshalRead(response.Body, result)
	}
	var refusal struct {
		Error string `json:"error"`
	}
	if err := json.UnmarshalRead(response.Body, &refusal); err != nil {
		return fmt.Errorf("%s: %w", response.Status, err)
	}
	return errors.New(refusal.Error)
}
