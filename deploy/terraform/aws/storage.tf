# The bucket: logs and artifacts below <cluster id>/, and the package for the hosts.
resource "aws_s3_bucket" "logs" {
  bucket_prefix = "${var.name}-"
  tags          = local.tags

  lifecycle {
    # Another prefix or region would replace the bucket, and the roles that running hosts use.
    ignore_changes = [bucket_prefix, region]

    postcondition {
      condition     = self.bucket_prefix == "${var.name}-"
      error_message = "name must remain ${trimsuffix(self.bucket_prefix, "-")}: another one would replace the bucket and the coordinators' roles."
    }

    postcondition {
      condition     = self.region == data.aws_region.here.region
      error_message = "The provider's region must remain ${self.region}: another one would replace the whole cluster."
    }
  }
}

resource "aws_s3_bucket_public_access_block" "logs" {
  bucket                  = aws_s3_bucket.logs.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_bucket_server_side_encryption_configuration" "logs" {
  bucket = aws_s3_bucket.logs.id

  rule {
    apply_server_side_encryption_by_default {
      sse_algorithm = "AES256"
    }
  }
}

resource "aws_s3_bucket_versioning" "logs" {
  bucket = aws_s3_bucket.logs.id

  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "logs" {
  bucket = aws_s3_bucket_versioning.logs.bucket

  # What an upload left that never ended is paid for and seen by nobody.
  rule {
    id     = "uploads-without-an-end"
    status = "Enabled"
    filter {}

    abort_incomplete_multipart_upload {
      days_after_initiation = 2
    }
  }

  rule {
    id     = "history"
    status = "Enabled"
    filter {}

    noncurrent_version_expiration {
      noncurrent_days = var.history_days
    }

    expiration {
      expired_object_delete_marker = true
    }
  }

  # A filter has no wildcards, so each tenant needs a rule. Of two rules for an object, the shorter one applies.
  dynamic "rule" {
    for_each = try(var.expire_caches.tenants, [])

    content {
      id     = "caches-${rule.value}"
      status = "Enabled"

      filter {
        prefix = "fleet/${var.expire_caches.cluster_id}/t/${rule.value}/cache/"
      }

      noncurrent_version_expiration {
        noncurrent_days = 1
      }
    }
  }
}

resource "aws_s3_object" "package" {
  bucket      = aws_s3_bucket.logs.id
  key         = "install/${filesha256(var.package)}.deb"
  source      = var.package
  source_hash = filesha256(var.package)
}

resource "aws_s3_object" "package_arm64" {
  count       = var.package_arm64 == null ? 0 : 1
  bucket      = aws_s3_bucket.logs.id
  key         = "install/${filesha256(var.package_arm64)}.deb"
  source      = var.package_arm64
  source_hash = filesha256(var.package_arm64)
}
