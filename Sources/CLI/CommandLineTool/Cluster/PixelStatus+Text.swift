import Base
import Messages
import SiteMessages
import Terminal

/// What `status` says about an owner's check of pixels.
extension PixelStatus {
  func line(of node: String) -> String {
    if takesSynthetic, waitingSeries == 0 {
      return "pixels of \(node): new files count as synthetic, and leave unchecked"
        + " (synthetic_pictures)"
    }
    let means =
      limitation.isEmpty
      ? "text detector \(detector.prefix(16))"
      : "only original CT, MR and PET slices leave without names, because \(limitation)"
    let backlog = waitingSeries == 0 ? "no series waits" : "\(waitingSeries) series to check"
    return "pixels of \(node): \(means); \(backlog)"
      + (failedSeries == 0 ? "" : ", \(failedSeries) of them after a failure")
  }

  func add(to line: inout JSONObject) {
    line["text_detector"] = .string(detector)
    line["pixel_limitation"] = .string(limitation)
    line["series_to_check"] = JSONValue(waitingSeries)
    line["series_check_failed"] = JSONValue(failedSeries)
    line["synthetic_pictures"] = .bool(takesSynthetic)
  }
}
