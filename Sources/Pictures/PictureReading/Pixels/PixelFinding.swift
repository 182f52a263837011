import Messages
import SiteMessages

/// What the check of pixels has found in one file.
public struct PixelFinding: Sendable, Equatable {
  /// The areas with text.
  public var boxes: [ReviewBox]
  /// Whether the files that were checked together show a head.
  public var isHead: Bool
  /// Whether the file is a page of text or a form. Painting does not make such a file harmless.
  public var isDocument: Bool
  /// Why the file could not be checked, or nil. If there is a reason, the file may show anything.
  public var unchecked: String?
  public var frameCount: UInt32

  static let maximumBoxes = 4096
  static let tooMuchText = "the file has text in more than \(maximumBoxes) places"

  public init(
    boxes: [ReviewBox] = [], isHead: Bool = false, isDocument: Bool = false,
    unchecked: String? = nil, frameCount: UInt32 = 1
  ) {
    self.boxes = boxes
    self.isHead = isHead
    self.isDocument = isDocument
    self.unchecked = unchecked
    self.frameCount = frameCount
  }

  /// Adds what a reader has found in the frame with this index.
  mutating func add(_ frame: PixelFrame, at index: UInt32) {
    isDocument = isDocument || frame.isDocument
    guard unchecked == nil else { return }
    for region in frame.boxes {
      let box = ReviewBox(
        region: region, frameNumber: index + 1, frameWidth: frame.width, frameHeight: frame.height)
      // The boxes for all frames come first.
      let isPainted = boxes.prefix { $0.frameNumber == 0 }.contains { $0.united(with: box) == $0 }
      if !isPainted { boxes.append(box) }
    }
    if boxes.count > Self.maximumBoxes { uniteFrames() }
    if boxes.count > Self.maximumBoxes / 2, boxes.last?.frameNumber == 0 {
      self = PixelFinding(unchecked: Self.tooMuchText, frameCount: frameCount)
    }
  }

  /// Replaces a box that each frame has by one for all frames.
  mutating func joinRepeatedBoxes() {
    func place(_ box: ReviewBox) -> [UInt8] { box.inAllFrames.encoded() }
    let counts = Dictionary(grouping: boxes, by: place).mapValues {
      Set($0.map(\.frameNumber)).count
    }
    guard frameCount > 1 else { return }
    boxes = boxes.compactMap { box in
      guard counts[place(box)] == Int(frameCount) else { return box }
      return box.frameNumber == 1 ? box.inAllFrames : nil
    }
  }

  /// Replaces overlapping boxes of any frames by one for all frames.
  private mutating func uniteFrames() {
    var united: [ReviewBox] = []
    for box in boxes {
      if let at = united.firstIndex(where: { $0.united(with: box) != nil }) {
        united[at] = united[at].united(with: box) ?? box
      } else {
        united.append(box.inAllFrames)
      }
    }
    boxes = united
  }
}

extension ReviewBox {
  fileprivate var inAllFrames: ReviewBox {
    ReviewBox(region: region, frameWidth: frameWidth, frameHeight: frameHeight)
  }

  /// Returns the box for all frames around both, or nil unless they overlap.
  fileprivate func united(with other: ReviewBox) -> ReviewBox? {
    guard let one = region, let two = other.region, frameWidth == other.frameWidth,
      frameHeight == other.frameHeight, one.x < two.x + two.width, two.x < one.x + one.width,
      one.y < two.y + two.height, two.y < one.y + one.height
    else { return nil }
    let x = min(one.x, two.x)
    let y = min(one.y, two.y)
    var result = inAllFrames
    result.region = PictureRegion(
      x: x, y: y, width: max(one.x + one.width, two.x + two.width) - x,
      height: max(one.y + one.height, two.y + two.height) - y)
    return result
  }
}
