import Dicom
import Messages

/// Chooses the slices of stored files that get a descriptor or an embedding
/// (docs/design/geometry.md).
public enum KeySlices {
  public static let maximum = 32

  /// A short pack keeps some pictures if a person removes others.
  private static let leastDescribed = 8

  /// The files of a new pack that get a descriptor and a code. Embeddings are chosen among them.
  static func described(at places: [SlicePlace]) -> [UInt32] {
    SeriesGeometry(places).keySlices(leastDescribed...maximum).map(UInt32.init)
  }

  /// A stored file or pack of the series.
  public struct File: Sendable {
    public let record: ImageRecord
    let tags: ImageTags

    public init(_ record: ImageRecord, tags: ImageTags) {
      self.record = record
      self.tags = tags
    }

    /// - Parameter isAlone: no other file of the series needs a common origin.
    fileprivate func slices(isAlone: Bool) -> [(frame: UInt32, place: SlicePlace)] {
      let places = tags.slicePlaces
      guard places.count == 1, tags.frames > 1 else { return Array(zip(0..., places)) }
      let spacing = Double(tags.frameSpacingMicrometres) / 1000
      return record.pictures.map { picture in
        var place = SlicePlace(instanceNumber: places[0].instanceNumber)
        if tags.places?.slices == tags.frames {
          // All frames show one position.
          place = places[0]
        } else if isAlone, spacing >= 0.1 {
          // A smaller spacing has another unit than millimetres.
          place.position = .init(millimetres: Double(picture.frame) * spacing)
        }
        return (picture.frame, place)
      }
    }
  }

  /// Returns the key frames of each file. Present key slices stay as far as possible, so that a
  /// series that grows is not embedded again.
  public static func frames(of files: [File], encoder: UInt64) -> [[UInt32]] {
    var frames = files.map { _ in [UInt32]() }
    // Equal UIDs must not join two patients.
    let groups = Dictionary(grouping: files.indices) {
      let dicom = files[$0].tags.dicom ?? DicomTags()
      return [dicom.patientID, dicom.studyUid, files[$0].record.collection]
    }
    for group in groups.values {
      var places: [SlicePlace] = []
      var described: [Int: (file: Int, frame: UInt32)] = [:]
      var embedded: Set<Int> = []
      for file in group {
        let pictures = Dictionary(files[file].record.pictures.map { ($0.frame, $0) }) { $1 }
        for (frame, place) in files[file].slices(isAlone: group.count == 1) {
          defer { places.append(place) }
          guard let picture = pictures[frame] else { continue }
          described[places.count] = (file, frame)
          if picture.encoder == encoder, !picture.sealedEmbedding.isEmpty {
            embedded.insert(places.count)
          }
        }
      }
      let chosen = SeriesGeometry(places)
        .keySlices(1...maximum, among: Set(described.keys), keeping: embedded)
      for slice in chosen.compactMap({ described[$0] }) { frames[slice.file].append(slice.frame) }
    }
    return frames.map { $0.sorted() }
  }
}
