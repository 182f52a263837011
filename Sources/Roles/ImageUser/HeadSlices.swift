import Base
import Dicom
import RPC

/// The slices of other sites' heads that were given out as files. A face can be rebuilt from many.
struct HeadSlices {
  static let maximumSlices = 5
  /// About 20 MiB. Beyond it, the oldest series is forgotten.
  private static let maximumSeries = 50_000

  /// The frames of each image, by a hash of its series.
  private var given: [[UInt8]: [ImageID: Int]] = [:]
  private var order: ArraySlice<[UInt8]> = []

  /// Returns whether the image may be given out. An image counts only once.
  mutating func admit(_ image: ImageID, frames: Int, series: String) -> Bool {
    let key = sha256(Array(series.utf8))
    var images = given[key] ?? [:]
    images[image] = min(max(frames, 1), Self.maximumSlices + 1)
    guard images.values.reduce(0, +) <= Self.maximumSlices else { return false }
    if given.updateValue(images, forKey: key) == nil { order.append(key) }
    if order.count > Self.maximumSeries { given[order.removeFirst()] = nil }
    return true
  }
}

extension ImageUser {
  /// Call it before a file goes to a caller. Throws if the file has too many slices of a head.
  func countHeadSlices(of image: ImageID, _ opened: Opened) async throws {
    let (owner, tags) = (opened.record.owner, opened.record.tags)
    guard Identity.site(of: owner) != site, let dicom = tags.dicom else { return }
    let object = try await offload { try? DicomObject(prefix: opened.file) }
    guard object?.summary.isHead ?? true else { return }
    // The tags count no frames if the picture cannot be decoded here.
    let frames = max(Int(tags.frames), object?.dataSet.integer(.numberOfFrames) ?? 1)
    let series = "\(owner) \(dicom.studyUid) \(dicom.seriesUid)"
    if headSlices.withLock({ $0.admit(image, frames: frames, series: series) }) { return }
    throw RPCError(
      .headOfOtherSite,
      "this series of another site may show a face, so this site gets at most "
        + "\(HeadSlices.maximumSlices) of its slices")
  }
}
