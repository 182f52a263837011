import Messages
import SiteMessages

/// What people have decided about one picture, its series and its device
/// (docs/use/review.md#decide).
package struct Decisions: Sendable, Equatable {
  private let file: ReviewDecision?
  private let series: ReviewDecision?
  private let device: ReviewDecision?

  package init(
    file: ReviewDecision? = nil, series: ReviewDecision? = nil, device: ReviewDecision? = nil
  ) {
    self.file = file
    self.series = series
    self.device = device
  }

  /// The decisions that exist, the narrowest first.
  package var all: [ReviewDecision] { [file, series, device].compactMap { $0 } }

  /// Whether nothing of the picture may leave. A block wins against each release and each rule.
  package var isBlocked: Bool { all.contains { $0.verdict == .block } }

  /// Whether a finding that holds the whole picture back, such as a head, is accepted.
  package var liftsHolds: Bool { !isBlocked && all.contains(where: \.isRelease) }

  /// Whether the picture may leave although it could not be checked. A decision about a device is
  /// not enough, because nobody has seen its later pictures.
  package var liftsUnchecked: Bool {
    !isBlocked && (file?.isRelease == true || series?.isRelease == true)
  }

  /// Whether the text that the check has found may stay. The narrowest verdict counts.
  package var acceptsText: Bool {
    !isBlocked && all.first { $0.verdict != .unspecified }?.verdict == .releaseUnpainted
  }

  /// Returns the boxes to paint in a picture with this displayed size.
  ///
  /// - Parameter found: the boxes of the check.
  package func boxes(found: [ReviewBox], width: UInt32, height: UInt32) -> [ReviewBox] {
    // In a frame of another size, the same region may show other text.
    let cleared = all.flatMap(\.cleared).filter {
      $0.frameWidth == width && $0.frameHeight == height
    }
    let kept = acceptsText ? [] : found.filter { box in !cleared.contains { $0.contains(box) } }
    return kept + all.flatMap(\.added).compactMap { $0.scaled(toWidth: width, height: height) }
  }
}

extension ReviewBox {
  /// Whether the other box lies within this one, in all its frames.
  package func contains(_ other: ReviewBox) -> Bool {
    guard let outer = region, let inner = other.region,
      frameNumber == 0 || frameNumber == other.frameNumber
    else { return false }
    return outer.x <= inner.x && outer.y <= inner.y && outer.right >= inner.right
      && outer.bottom >= inner.bottom
  }

  /// Returns the box that covers the same part of a frame with another size, or nil if it is empty.
  package func scaled(toWidth width: UInt32, height: UInt32) -> ReviewBox? {
    guard let region, frameWidth > 0, frameHeight > 0 else { return nil }
    func span(_ start: UInt32, _ end: UInt64, of old: UInt32, in new: UInt32) -> (UInt32, UInt32) {
      let first = UInt64(min(start, old)) * UInt64(new) / UInt64(old)
      let last = (min(end, UInt64(old)) * UInt64(new) + UInt64(old) - 1) / UInt64(old)
      return (UInt32(first), UInt32(last - first))
    }
    let (x, columns) = span(region.x, region.right, of: frameWidth, in: width)
    let (y, rows) = span(region.y, region.bottom, of: frameHeight, in: height)
    guard columns > 0, rows > 0 else { return nil }
    return ReviewBox(
      region: PictureRegion(x: x, y: y, width: columns, height: rows), frameNumber: frameNumber,
      frameWidth: width, frameHeight: height)
  }
}

extension PictureRegion {
  fileprivate var right: UInt64 { UInt64(x) + UInt64(width) }
  fileprivate var bottom: UInt64 { UInt64(y) + UInt64(height) }
}
