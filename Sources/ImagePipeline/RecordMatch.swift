import Base
import DeepHash
import Enrollment
import ImageCipher
import Imaging
import Messages
import Similarity

/// Whether a record describes the picture in its file. Only users can check this, because masters
/// see neither. Later cases are worse.
public enum RecordMatch: Comparable, Sendable {
  case matches
  /// A code names a model that this daemon lacks, and none of its own models gives that code. The
  /// owner may be ahead, or may lie.
  case unconfirmedCode
  /// The model that a code names gives the picture another one.
  case otherCode
  /// The appearance belongs to another picture. It does not depend on the network.
  case otherPicture

  public var isFalse: Bool { self >= .otherCode }

  /// Decodes the file and runs networks, so do not call it on an event loop.
  public init(_ record: ImageRecord, file: [UInt8], models: ModelSet, keys: KeyRing)
    throws(PipelineError)
  {
    self = .matches
    guard let id = ImageID(record.imageID), !record.pictures.isEmpty else { return }
    let pictures: FilePictures
    do { pictures = try FilePictures(file) } catch {
      if case .undecodable(.outOfMemory) = error { throw error }
      self = .otherPicture
      return
    }
    let opener = DescriptorOpener(keys)
    for picture in record.pictures {
      guard let image = try pictures.image(frame: Int(picture.frame)),
        case let actual = models.current.description(of: image),
        let plain = try? PlainPicture(picture, in: id, of: record.collectionName, opener: opener),
        plain.coded.allSatisfy({ $0.looks(like: actual.descriptor) })
      else {
        self = .otherPicture
        return
      }
      for code in picture.codes {
        let judges = models.judges(of: code)
        guard let first = judges.first else { continue }
        let claimed = try CodeMasker(codeSpace: code.codeSpace, keys: keys).plain(code)
        let isConfirmed = judges.contains { model in
          let own = model.version == models.current.version ? actual : model.description(of: image)
          // Another processor may round an output near 0 to the other side.
          return (claimed ^ own.code.bits).nonzeroBitCount <= model.codeBits / 8
        }
        if isConfirmed { continue }
        self = max(self, first.origin == code.origin ? .otherCode : .unconfirmedCode)
      }
    }
  }
}

extension CodedPicture {
  fileprivate func looks(like actual: Descriptor) -> Bool {
    guard let claimed = Descriptor(bytes: text) else { return false }
    let distance = claimed.withoutContent.distance(to: actual.withoutContent)
    return Similarity.Likeness(distance: distance) == .samePicture
  }
}

extension ModelSet {
  /// The model that a code names, or else all that are comparable with it. None if this daemon does
  /// not search the code's space.
  fileprivate func judges(of code: MaskedCode) -> [HashModel] {
    guard searchedSpaces.contains(code.codeSpace) else { return [] }
    let comparable = all.filter { $0.codeSpace == code.codeSpace && $0.codeBits == Int(code.bits) }
    return comparable.first { $0.origin == code.origin }.map { [$0] } ?? comparable
  }

  /// Differs between two sets that may judge a record differently.
  public var judgingMark: [UInt8] {
    Array((searchedSpaces + Set(all.map(\.version)).sorted()).joined(separator: " ").utf8)
  }

  /// Whether a search can find the record by a code whose model is missing here.
  public func lacksModel(of record: ImageRecord) -> Bool {
    record.pictures.flatMap(\.codes).contains { code in
      judges(of: code).contains { $0.origin != code.origin }
    }
  }
}
