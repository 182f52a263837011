import Dicom
import Messages
import SiteMessages

extension SlicePlaces {
  /// The room for the frames of one file in its metadata.
  private static let maximumBytes = 8 << 10

  package init(_ places: [SlicePlace]) {
    self.init(
      slices: UInt32(places.count),
      normals: Self.differences(places.map { $0.position?.normal ?? 0 }),
      positions: Self.differences(places.map { UInt32(bitPattern: $0.position?.micrometres ?? 0) }),
      repetitions: Self.differences(places.map(\.repetition)))
  }

  /// The places of all frames if they fit, and otherwise the place of the file.
  package init(of set: DataSet) {
    let places = SlicePlace.all(in: set)
    self.init(places)
    if places.count > 1, encoded().count > Self.maximumBytes { self = Self([places[0]]) }
  }

  /// Decodes this compact list of where slices lie in the patient. Returns one position for each
  /// slice. `instanceNumbers` has the DICOM Instance Number of each slice, in the list's order.
  package func decoded(instanceNumbers: [UInt32]) -> [SlicePlace] {
    var normal: UInt32 = 0
    var position: UInt32 = 0
    var repetition: UInt32 = 0
    return instanceNumbers.enumerated().map { at, number in
      normal &+= Self.difference(at, in: normals)
      position &+= Self.difference(at, in: positions)
      repetition &+= Self.difference(at, in: repetitions)
      return SlicePlace(
        position: normal == 0
          ? nil : .init(normal: normal, micrometres: Int32(bitPattern: position)),
        repetition: repetition, instanceNumber: number)
    }
  }

  private static func differences(_ values: [UInt32]) -> [UInt32] {
    var coded = zip(values, [0] + values).map { value, previous in
      let step = Int32(bitPattern: value &- previous)
      return UInt32(bitPattern: (step << 1) ^ (step >> 31))
    }
    while coded.last == 0 { coded.removeLast() }
    return coded
  }

  private static func difference(_ at: Int, in coded: [UInt32]) -> UInt32 {
    at < coded.count ? (coded[at] >> 1) ^ (0 &- (coded[at] & 1)) : 0
  }
}

extension FileMetadata {
  /// Why the file is damaged or its pixels cannot be decoded, or an empty text.
  package var defect: String {
    guard damage.isEmpty, width == 0, DicomObject.isImage(classUID: dicom?.classUid ?? "") else {
      return damage
    }
    return noCase.isEmpty ? "it has no usable picture" : noCase
  }

  /// Where the file lies in the patient, for ordering the slices of a series. A file with several
  /// frames counts as one slice.
  public var filePlace: SlicePlace {
    (places ?? SlicePlaces()).decoded(instanceNumbers: [dicom?.instanceNumber ?? 0])[0]
  }

  /// The position of each frame of an enhanced multi-frame DICOM file. Other files have one
  /// position.
  public var slicePlaces: [SlicePlace] {
    let places = places ?? SlicePlaces()
    // A few bytes from another site must not claim thousands of places.
    guard places.slices == frames, frames / 2 <= places.positions.count,
      (2...SlicePlace.maximumFrames).contains(Int(frames))
    else {
      return [filePlace]
    }
    return places.decoded(
      instanceNumbers: Array(repeating: dicom?.instanceNumber ?? 0, count: Int(frames)))
  }

  /// The anatomical order of the frames of an enhanced multi-frame DICOM file, and their grouping
  /// into 3D volumes. It is nil for other files, whose frames are taken in their stored order.
  public var frameGeometry: SeriesGeometry? {
    guard frames > 1, case let places = slicePlaces, places.count == frames else { return nil }
    return SeriesGeometry(frames: places)
  }
}
