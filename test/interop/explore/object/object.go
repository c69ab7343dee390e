// Package object reads and updates one small object, for the programs with planted bugs.
package object

import (
	"context"
	"io"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

const (
	bucket   = "data"
	attempts = 3
)

// Object is a key in the test bucket.
type Object struct {
	client *s3.Client
	key    string
}

// Open configures the SDK from the environment.
func Open(ctx context.Context, key string) (*Object, error) {
	cfg, err := config.LoadDefaultConfig(ctx)
	if err != nil {
		return nil, err
	}
	return &Object{s3.NewFromConfig(cfg), key}, nil
}

// Put overwrites the object. If etag is not nil, the object must still have that ETag.
func (o *Object) Put(ctx context.Context, text string, etag *string) error {
	_, err := o.client.PutObject(ctx, &s3.PutObjectInput{
		Bucket: new(bucket), Key: &o.key, Body: strings.NewReader(text), IfMatch: etag,
	})
	return err
}

// Update changes the text with compare-and-swap, and starts again after an error.
func (o *Object) Update(ctx context.Context, change func(string) string) (err error) {
	for range attempts {
		if err = o.updateOnce(ctx, change); err == nil {
			break
		}
	}
	return err
}

func (o *Object) updateOnce(ctx context.Context, change func(string) string) error {
	current, err := o.client.GetObject(ctx, &s3.GetObjectInput{Bucket: new(bucket), Key: &o.key})
	if err != nil {
		return err
	}
	defer current.Body.Close()
	text, err := io.ReadAll(current.Body)
	if err != nil {
		return err
	}
	return o.Put(ctx, change(string(text)), current.ETag)
}
