import Messages

/// Chooses the slices of a series that get an embedding: one for each 15 mm, at most 32
/// (docs/design/search.md).
public enum KeySlices {
  public static let maximum = 32
  private static let spacingMicrometres = 15_000.0

  /// A short pack keeps some pictures if a person removes others.
  private static let leastDescribed = 8

  /// The files of a new pack that get a descriptor and a code. Embeddings are chosen among them.
  ///
  /// - Parameter positions: in millimetres.
  static func described(at positions: [Double?]) -> [UInt32] {
    func chosen(_ positions: [Double?], least: Int) -> [UInt32] {
      let slices = positions.enumerated().map {
        Slice(file: 0, frame: UInt32($0), position: $1.map { 1000 * $0 }, isKey: false)
      }
      return Self.chosen(slices, least: least).map(\.frame).sorted()
    }
    let numbers = chosen(positions, least: leastDescribed)
    guard numbers.count < min(leastDescribed, positions.count) else { return numbers }
    // Files share their positions, as the phases of a heart beat do.
    return chosen(positions.indices.map { Double($0) / 1000 }, least: leastDescribed)
  }

  /// A stored file of the series.
  public struct File: Sendable {
    public let record: ImageRecord
    let tags: ImageTags

    public init(_ record: ImageRecord, tags: ImageTags) {
      (self.record, self.tags) = (record, tags)
    }
  }

  private struct Slice {
    let file: Int
    let frame: UInt32
    /// In micrometres.
    var position: Double?
    let isKey: Bool
  }

  /// Returns the key frames of each file. Present key slices stay as far as possible, so that a
  /// series that grows is not embedded again.
  public static func frames(of files: [File], encoder: UInt64) -> [[UInt32]] {
    var frames = files.map { _ in [UInt32]() }
    // Equal UIDs must not join two patients, and each plane has positions of its own.
    let stacks = Dictionary(grouping: files.indices) {
      let dicom = files[$0].tags.dicom ?? DicomTags()
      return [dicom.patientID, dicom.studyUid, dicom.plane, files[$0].record.collection]
    }
    for stack in stacks.values {
      let ordered = stack.sorted {
        (files[$0].tags.dicom?.instanceNumber ?? 0, $0) < (
          files[$1].tags.dicom?.instanceNumber ?? 0, $1
        )
      }
      let slices = ordered.flatMap { index in
        files[index].record.pictures.map {
          Slice(
            file: index, frame: $0.frame,
            position: files[index].tags.position(of: $0.frame, isAlone: stack.count == 1),
            isKey: $0.encoder == encoder && !$0.sealedEmbedding.isEmpty)
        }
      }
      // A pack has pictures of its key slices only. They must get the same parts as at its upload.
      let extent = stack.flatMap { files[$0].tags.slicePositions }.compactMap {
        ImageTags(slicePosition: $0).position.map { 1000 * $0 }
      }
      for slice in chosen(slices, spanning: extent) { frames[slice.file].append(slice.frame) }
    }
    return frames.map { $0.sorted() }
  }

  /// Divides the stack into equal parts, and takes one slice of each.
  ///
  /// - Parameter others: further positions of the stack.
  private static func chosen(_ slices: [Slice], spanning others: [Double] = [], least: Int = 1)
    -> [Slice]
  {
    var positions = slices.compactMap(\.position)
    var all = positions + others
    // Pictures without positions, such as the views of a mammogram, are all different.
    if positions.count < slices.count {
      positions = slices.indices.map { Double($0) * spacingMicrometres }
      all = positions
    }
    guard let first = all.min(), let last = all.max() else { return [] }
    let parts = min(maximum, max(least, Int((last - first) / spacingMicrometres) + 1))
    let places = positions.map { ($0 - first) / (last - first + 1) * Double(parts) }
    return Dictionary(grouping: slices.indices) { min(parts - 1, Int(places[$0])) }.compactMap {
      part, members in
      func rank(_ at: Int) -> (Int, Double) {
        (slices[at].isKey ? 0 : 1, abs(places[at] - Double(part) - 0.5))
      }
      return members.min { rank($0) < rank($1) }.map { slices[$0] }
    }
  }
}

extension ImageTags {
  private static let origin = Double(1 << 31)

  /// The place of the picture along its normal, in millimetres.
  var position: Double? {
    get { slicePosition == 0 ? nil : (Double(slicePosition) - Self.origin) / 1000 }
    set {
      slicePosition = newValue.flatMap { UInt32(exactly: (1000 * $0 + Self.origin).rounded()) } ?? 0
    }
  }

  /// In micrometres.
  /// - Parameter isAlone: no other file of the series needs a common origin.
  fileprivate func position(of frame: UInt32, isAlone: Bool) -> Double? {
    if let place = slicePositions.dropFirst(Int(frame)).first {
      return ImageTags(slicePosition: place).position.map { 1000 * $0 }
    }
    guard frames > 1 else { return position.map { 1000 * $0 } }
    // A smaller spacing has another unit than millimetres.
    guard isAlone, frameSpacingMicrometres >= 100 else { return nil }
    return Double(frame) * Double(frameSpacingMicrometres)
  }
}
