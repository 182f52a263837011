import Base
import DeepHash
import Enrollment
import ImageCipher
import Imaging
import Messages
import Similarity

/// Whether a record describes the picture in its file. Only users can check this, because masters
/// see neither.
public enum RecordMatch: Sendable {
  case matches
  /// The code belongs to another picture, or comes from a network that classifies it differently.
  case otherCode
  /// The appearance belongs to another picture. It does not depend on the network.
  case otherPicture

  /// Decodes the file and runs the network, so do not call it on an event loop.
  public init(_ record: ImageRecord, file: [UInt8], model: HashModel, keys: KeyRing)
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
    for picture in record.pictures {
      let text = try? DescriptorOpener(keys).open(
        picture.sealedDescriptor, .whole, of: picture.place(in: id), owner: record.owner,
        collection: record.collection)
      guard let image = try pictures.image(frame: Int(picture.frame)),
        case let actual = model.description(of: image),
        let claimed = text.flatMap(Descriptor.init(bytes:)),
        Similarity.Likeness(
          distance: claimed.withoutContent.distance(to: actual.descriptor.withoutContent))
          == .samePicture
      else {
        self = .otherPicture
        return
      }
      for code in picture.codes
      where code.codeSpace == model.codeSpace && Int(code.bits) == model.codeBits {
        let claimed = try CodeMasker(codeSpace: model.codeSpace, keys: keys).plain(code)
        // Another processor may round an output near 0 to the other side.
        if (claimed ^ actual.code.bits).nonzeroBitCount > model.codeBits / 8 { self = .otherCode }
      }
    }
  }
}
