import Base
import Dicom
import Messages
import SiteMessages

/// Chooses the slices of stored files that get a descriptor or an embedding
/// (docs/reference/pictures.md#the-order-of-slices).
public enum KeySlices {
  public static let maximum = 32

  /// The least number of described slices, so that a small object keeps some pictures if a person
  /// removes others.
  private static let leastDescribed = 8

  /// The files of a new object that get a descriptor and a code. Embeddings are chosen among them.
  static func described(at places: [SlicePlace]) -> [UInt32] {
    SeriesGeometry(places).keySlices(leastDescribed...maximum).map(UInt32.init)
  }

  /// Returns as many slices as the object's upload has described, for a record that has lost its
  /// pictures. The frames of a sole file are spread evenly.
  public static func uploaded(in object: CaseView) -> [PictureIndex] {
    let count = object.summary.pictureCount
    guard object.record.fileCount == 1 || count == 0 else {
      return described(at: object.summary.filePlaces).sorted().map {
        PictureIndex(file: $0, frame: 0)
      }
    }
    let frames = UInt64(max(1, object.summary.common?.frames ?? 1))
    let wanted = min(UInt64(count), frames)
    return (0..<wanted).map {
      PictureIndex(file: 0, frame: UInt32((2 * $0 + 1) * frames / (2 * wanted)))
    }
  }

  /// Returns the slices of an object on which a person has drawn a box, in order; at most the first
  /// 16.
  public static func marked(in object: CaseView) -> [PictureIndex] {
    let common = object.summary.common ?? FileMetadata()
    let all = object.record.files.filter { !object.hidden.contains($0.number) }.flatMap { file in
      object.storedLabels(of: FileID(file.fileID)).filter { $0.isBox(on: common) }
        .map { PictureIndex(file: file.number, frame: $0.frame(of: common)) }
    }
    return Array(Set(all).sorted().prefix(maximum / 2))
  }

  /// Returns a slice of a series that should have a descriptor but lacks one: its middle slice, one
  /// on which a person has drawn a box, or one that replaces a removed slice. Returns nil if there
  /// is none.
  public static func undescribed(among objects: [CaseView]) -> (CaseView, PictureIndex)? {
    if let middle = undescribedMiddle(among: objects) { return middle }
    for object in objects {
      let described = object.record.pictures.map(\.index)
      if let index = marked(in: object).first(where: { !described.contains($0) }) {
        return (object, index)
      }
      if let index = replacement(in: object) { return (object, index) }
    }
    return nil
  }

  /// Returns a slice without a descriptor in a part of the object that has lost its own.
  private static func replacement(in object: CaseView) -> PictureIndex? {
    guard object.visiblePictures.count < object.record.pictures.count else { return nil }
    let files = zip(UInt32(0)..., object.summary.filePlaces).filter {
      !object.hidden.contains($0.0)
    }
    let described = Set(object.record.pictures.map(\.file))
    let present = Set(files.indices.filter { described.contains(files[$0].0) })
    return SeriesGeometry(files.map(\.1)).keySlices(leastDescribed...maximum, keeping: present)
      .first { !present.contains($0) }.map { PictureIndex(file: files[$0].0, frame: 0) }
  }

  /// Returns the middle slice of the whole series if it lacks a descriptor. An object is written
  /// with only its own middle.
  private static func undescribedMiddle(among objects: [CaseView]) -> (CaseView, PictureIndex)? {
    middle(among: objects).flatMap { object, index in
      object.record.pictures.contains { $0.file == index.file } ? nil : (object, index)
    }
  }

  /// Returns the middle file of a series with its object, or nil if all files are removed.
  public static func middle(among objects: [CaseView]) -> (object: CaseView, index: PictureIndex)? {
    let files = objects.flatMap { object in
      zip(UInt32(0)..., object.summary.filePlaces).filter { !object.hidden.contains($0.0) }
        .map { (object: object, number: $0, place: $1) }
    }
    return SeriesGeometry(files.map(\.place)).middles.first.map {
      (files[$0].object, PictureIndex(file: files[$0].number, frame: 0))
    }
  }

  /// Returns the object's slices with their places.
  ///
  /// - Parameter isAlone: whether no other object of the series needs a common origin.
  private static func slices(of object: CaseView, isAlone: Bool) -> [(PictureIndex, SlicePlace)] {
    guard object.record.fileCount == 1, let file = object.summary.common, file.frames > 1 else {
      return zip(0..., object.summary.filePlaces).map { (PictureIndex(file: $0, frame: 0), $1) }
    }
    let places = file.slicePlaces
    guard places.count == 1 else {
      return zip(0..., places).map { (PictureIndex(file: 0, frame: $0), $1) }
    }
    let spacing = Double(file.frameSpacingMicrometres) / 1000
    return object.record.pictures.map { picture in
      var place = SlicePlace(instanceNumber: places[0].instanceNumber)
      if file.places?.slices == file.frames {
        // All frames show one position.
        place = places[0]
      } else if isAlone, spacing >= 0.1 {
        // A smaller spacing has another unit than millimetres.
        place.position = .init(millimetres: Double(picture.frame) * spacing)
      }
      return (picture.index, place)
    }
  }

  /// Chooses the slices of a series that get embeddings. `objects` are the series' objects, and the
  /// result has one list of slices for each of them, in the same order.
  ///
  /// These key slices are spread over the series, and include the slices on which a person has
  /// drawn a box. Slices that already have an embedding from the encoder with the id `encoder` stay
  /// as far as possible, so that a series that grows is not embedded again.
  public static func chosen(among objects: [CaseView], encoder: UInt64) -> [[PictureIndex]] {
    var chosen = objects.map { _ in [PictureIndex]() }
    // Other sites need key slices among the objects that they get.
    for group in Dictionary(grouping: objects.indices, by: { objects[$0].collection }).values {
      var places: [SlicePlace] = []
      var described: [Int: (object: Int, index: PictureIndex)] = [:]
      var embedded: Set<Int> = []
      for object in group {
        let pictures = Dictionary(objects[object].record.pictures.map { ($0.index, $0) }) { $1 }
        for (index, place) in slices(of: objects[object], isAlone: group.count == 1)
        where !objects[object].hidden.contains(index.file) {
          defer { places.append(place) }
          guard let picture = pictures[index] else { continue }
          described[places.count] = (object, index)
          if picture.encoder == encoder, !picture.sealedEmbedding.isEmpty {
            embedded.insert(places.count)
          }
        }
      }
      let slices = SeriesGeometry(places)
        .keySlices(1...maximum, among: Set(described.keys), keeping: embedded)
      for slice in slices.compactMap({ described[$0] }) { chosen[slice.object].append(slice.index) }
    }
    return zip(objects, chosen).map { object, spaced in
      let marked = marked(in: object).filter(object.record.pictures.map(\.index).contains)
      let others = spaced.filter { !marked.contains($0) }
      let count = min(others.count, maximum - marked.count)
      return (marked + (0..<count).map { others[$0 * others.count / count] }).sorted()
    }
  }
}
