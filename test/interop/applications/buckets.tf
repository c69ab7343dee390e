# Every bucket resource that Kelp supports. An operator has created the webhook "events", the
# remote "away" and the master key "records".

variable "days" { default = 30 }

resource "aws_s3_bucket" "site" {
  bucket        = "site"
  force_destroy = true
  tags          = { team = "web", days = var.days }
}

resource "aws_s3_bucket_ownership_controls" "site" {
  bucket = aws_s3_bucket.site.id
  rule { object_ownership = "BucketOwnerPreferred" }
}

resource "aws_s3_bucket_acl" "site" {
  bucket = aws_s3_bucket_ownership_controls.site.bucket
  acl    = "public-read"
}

resource "aws_s3_bucket_policy" "site" {
  bucket = aws_s3_bucket.site.id
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Principal = "*", Action = "s3:GetObject", Resource = "${aws_s3_bucket.site.arn}/*" }]
  })
}

resource "aws_s3_bucket_cors_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  cors_rule {
    allowed_methods = ["GET", "PUT"]
    allowed_origins = ["https://example.com"]
    allowed_headers = ["Content-Type"]
    expose_headers  = ["ETag"]
    max_age_seconds = var.days
  }
}

resource "aws_s3_bucket_website_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  index_document { suffix = "index.html" }
  error_document { key = "error.html" }
  routing_rule {
    condition { key_prefix_equals = "old/" }
    redirect { replace_key_prefix_with = "new/" }
  }
}

resource "aws_s3_bucket_notification" "site" {
  bucket = aws_s3_bucket.site.id
  topic {
    topic_arn     = "arn:aws:sns:us-east-1:000000000000:events"
    events        = ["s3:ObjectCreated:*"]
    filter_suffix = ".jpg"
  }
  queue {
    queue_arn     = "arn:aws:sqs:us-east-1:000000000000:events"
    events        = ["s3:ObjectRemoved:*"]
    filter_prefix = "photos/"
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "site" {
  bucket = aws_s3_bucket.site.id
  rule {
    apply_server_side_encryption_by_default { sse_algorithm = "AES256" }
  }
}

resource "aws_s3_object" "index" {
  bucket             = aws_s3_bucket.site.id
  key                = "index.html"
  content            = "${var.days} days"
  content_type       = "text/html"
  checksum_algorithm = "SHA256"
  metadata           = { colour = "red" }
  tags               = { kind = "page" }
}

resource "aws_s3_object_copy" "error" {
  bucket            = aws_s3_bucket.site.id
  key               = "error.html"
  source            = "site/${aws_s3_object.index.key}"
  tagging_directive = "REPLACE"
}

resource "aws_s3_bucket" "locked" {
  for_each            = toset(["records", "records-copy"])
  bucket              = each.key
  object_lock_enabled = true
}

resource "aws_s3_bucket_versioning" "locked" {
  for_each = aws_s3_bucket.locked
  bucket   = each.value.id
  versioning_configuration { status = "Enabled" }
}

locals { records = aws_s3_bucket_versioning.locked["records"].bucket }

resource "aws_s3_bucket_object_lock_configuration" "records" {
  bucket = local.records
  rule {
    default_retention {
      mode = "GOVERNANCE"
      days = var.days
    }
  }
}

resource "aws_s3_bucket_public_access_block" "records" {
  bucket              = local.records
  block_public_acls   = true
  block_public_policy = true
}

resource "aws_s3_bucket_server_side_encryption_configuration" "records" {
  bucket = local.records
  rule {
    bucket_key_enabled = true
    apply_server_side_encryption_by_default {
      sse_algorithm     = "aws:kms"
      kms_master_key_id = "records"
    }
  }
}

resource "aws_s3_bucket_replication_configuration" "records" {
  bucket = local.records
  role   = "arn:aws:iam::000000000000:role/away"
  rule {
    status = "Enabled"
    filter { prefix = "final/" }
    delete_marker_replication { status = "Enabled" }
    destination { bucket = aws_s3_bucket.locked["records-copy"].arn }
  }
}

# The provider waits until it reads back exactly what it sent, so these rules cover each form of filter.
resource "aws_s3_bucket_lifecycle_configuration" "records" {
  bucket = local.records
  rule {
    id     = "prefix"
    status = "Enabled"
    filter { prefix = "logs/" }
    expiration { days = 90 }
    transition {
      days          = 30
      storage_class = "STANDARD_IA"
    }
  }
  rule {
    id     = "empty filter"
    status = "Enabled"
    filter {}
    expiration { expired_object_delete_marker = true }
    abort_incomplete_multipart_upload { days_after_initiation = 7 }
    noncurrent_version_expiration {
      noncurrent_days           = 60
      newer_noncurrent_versions = 2
    }
    noncurrent_version_transition {
      noncurrent_days = 0
      storage_class   = "GLACIER_IR"
    }
  }
  rule {
    id     = "empty expiration"
    status = "Enabled"
    filter {}
    expiration { expired_object_delete_marker = false }
  }
  rule {
    id     = "no filter"
    status = "Disabled"
    expiration { date = "2100-01-01T00:00:00Z" }
    transition {
      date          = "2099-01-01T00:00:00Z"
      storage_class = "GLACIER_IR"
    }
  }
  rule {
    id     = "several conditions"
    status = "Enabled"
    filter {
      and {
        prefix                = "tmp/"
        tags                  = { d = "4", c = "3", b = "2", a = "1" }
        object_size_less_than = 1000
      }
    }
    expiration { days = 1 }
  }
  rule {
    id     = "one condition in and"
    status = "Enabled"
    filter {
      and { tags = { kind = "draft" } }
    }
    expiration { days = 1 }
  }
  rule {
    id     = "tag"
    status = "Enabled"
    filter {
      tag {
        key   = "kind"
        value = "scratch"
      }
    }
    expiration { days = 1 }
  }
  rule {
    id     = "size"
    status = "Enabled"
    filter { object_size_greater_than = 1000000 }
    expiration {
      days                         = 365
      expired_object_delete_marker = false
    }
  }
}
