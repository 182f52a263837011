import Messages
import Monitoring

extension SlaveService {
  /// Adds the metrics of the slave's disk, shadows and bucket to the page.
  public func collect(into page: inout MetricsPage) async {
    let status = status(freeBytes: try? await folder.freeSpaceBytes())
    page.gauge("sfmedir_store_shadows", "Stored shadows.", status.shadows)
    page.gauge(
      "sfmedir_store_deleted_shadows", "Deleted shadows that are still kept.", status.deletedShadows
    )
    page.gauge("sfmedir_store_shadow_bytes", "The size of stored shadows.", status.storedBytes)
    page.gauge("sfmedir_store_disk_bytes", "The size of all segments.", status.diskBytes)
    page.gauge("sfmedir_store_free_bytes", "Free space on the disk.", status.freeBytes)
    page.flag("sfmedir_store_read_only", "Whether nothing can be stored.", status.readOnly)
    page.gauge("sfmedir_store_bad_shadows", "Shadows that cannot be read.", status.badShadows)
    page.gauge("sfmedir_store_damages", "Damaged records that were found.", status.damages)
    page.time(
      "sfmedir_store_last_scrub_timestamp_seconds", "The start of the last complete scrub.",
      milliseconds: status.lastFullScrubMilliseconds)
    guard let bucket = status.bucket else { return }
    page.gauge("sfmedir_bucket_bytes", "The size of the uploaded segments.", bucket.uploadedBytes)
    page.gauge("sfmedir_bucket_backlog_bytes", "What only the disk has.", bucket.backlogBytes)
    page.gauge(
      "sfmedir_bucket_backlog_seconds", "How long a segment has waited for its upload.",
      bucket.backlogSeconds)
    page.gauge(
      "sfmedir_bucket_unlocked_bytes", "What Object Lock does not protect.", bucket.unlockedBytes)
    page.counter("sfmedir_bucket_requests_total", "Requests to the bucket.", bucket.requests)
  }
}
