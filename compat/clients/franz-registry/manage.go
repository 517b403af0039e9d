package main

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/sr"
)

// manage needs the schemas that all clients have written.
func manage(ctx context.Context, registry *sr.Client) {
	expect(len(must(registry.SupportedTypes(ctx))), 3)
	expect(must(registry.Contexts(ctx)), []string{".", ".field", ".lab"})
	latest := must(registry.SchemaByVersion(ctx, "go-plain-avro-value", -1))
	subjects := must(registry.SubjectsByID(ctx, latest.ID))
	expect(subjects, []string{"go-plain-avro-value", "javascript-plain-avro-value", "python-plain-avro-value"})
	expect(len(must(registry.SchemaReferences(ctx, "money.avsc", 1))), 3)
	expect(must(registry.SchemaTextByID(ctx, latest.ID)), latest.Schema.Schema)
	expect(len(must(registry.AllSchemas(sr.WithParams(ctx, sr.SubjectPrefix("go-"))))), 3)
	expect(codeOf(registry.DeleteSchema(ctx, "money.avsc", 1, sr.SoftDelete)), 42206)

	const subject = "counters-value"
	narrow, wide := sr.Schema{Schema: `"int"`}, sr.Schema{Schema: `"long"`}
	expect(registry.SetMode(ctx, sr.ModeImport, subject)[0].Err, nil)
	imported := must(registry.CreateSchemaWithIDAndVersion(ctx, subject, narrow, 100000, 7))
	expect([]int{imported.ID, imported.Version}, []int{100000, 7})
	expect(registry.Mode(ctx, subject)[0].Mode, sr.ModeImport)
	expect(registry.ResetMode(ctx, subject)[0].Err, nil)

	expect(must(registry.CheckCompatibility(ctx, subject, -1, wide)).Is, true)
	full := sr.SetCompatibility{Level: sr.CompatFull}
	expect(registry.SetCompatibility(ctx, full, subject)[0].Err, nil)
	expect(registry.Compatibility(ctx, subject)[0].Level, sr.CompatFull)
	verdict := must(registry.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -2, wide))
	expect([]bool{verdict.Is, len(verdict.Messages) > 0}, []bool{false, true})
	expect(registry.ResetCompatibility(ctx, subject)[0].Err, nil)
	expect(must(registry.CreateSchema(ctx, subject, wide)).ID, 100001)
	expect(must(registry.LookupSchema(ctx, subject, wide)).Version, 8)

	expect(must(registry.DeleteSubject(ctx, subject, sr.SoftDelete)), []int{7, 8})
	expect(must(registry.SubjectVersions(sr.WithParams(ctx, sr.ShowDeleted), subject)), []int{7, 8})
	expect(must(registry.DeleteSubject(ctx, subject, sr.HardDelete)), []int{7, 8})
	_, err := registry.SchemaByID(ctx, 100001)
	expect(codeOf(err), 40403)
}

func codeOf(err error) int {
	var response *sr.ResponseError
	if !errors.As(err, &response) {
		return 0
	}
	return response.ErrorCode
}
