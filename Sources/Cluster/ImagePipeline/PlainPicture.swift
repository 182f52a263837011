import Base
import Enrollment
import ImageCipher
import Keys
import Messages
import Similarity

/// What one model says about a picture.
struct CodedPicture {
  var code: MaskedCode
  /// The descriptor and the tokens of patient and study. Empty: the code has no descriptor.
  var text: [UInt8]
}

extension CodedPicture {
  init(_ description: PictureDescription, by model: HashModel, tokens: [UInt8], keys: KeyRing)
    throws(PipelineError)
  {
    code = try CodeMasker(codeSpace: model.codeSpace, keys: keys).current(description.code)
    code.model = model.origin.model
    text = description.descriptor.bytes + tokens
  }
}

/// A picture of a record, in plain text.
struct PlainPicture {
  var frame: UInt32
  /// One for each code space.
  var coded: [CodedPicture]
  var encoder: UInt64 = 0
  /// Both are empty unless it is a key slice.
  var embedding: [UInt8] = []
  var regions: [UInt8] = []

  func sealed(
    in id: ImageID, owner: String, under current: (version: UInt32, key: SecretBytes),
    entropy: any Entropy
  ) -> SearchablePicture {
    func sealed(_ text: [UInt8], _ part: SealedDescriptor.Part, _ place: SealedDescriptor.Place)
      -> [UInt8]
    {
      if text.isEmpty { return [] }
      return SealedDescriptor.seal(
        text, part, of: place, owner: owner, under: current.key, keyVersion: current.version,
        entropy: entropy)
    }
    let descriptors = coded.map {
      sealed($0.text, .whole, .init(imageID: id, frame: frame, codeSpace: $0.code.codeSpace))
    }
    let place = SealedDescriptor.Place(imageID: id, frame: frame, encoder: encoder)
    return SearchablePicture(
      frame: frame, codes: coded.map(\.code), sealedDescriptor: descriptors.first ?? [],
      sealedRegions: sealed(regions, .regions, place),
      secondDescriptor: descriptors.dropFirst().first ?? [],
      sealedEmbedding: sealed(embedding, .embedding, place), encoder: encoder)
  }
}

extension PlainPicture {
  init(
    _ picture: SearchablePicture, in id: ImageID, of collection: CollectionName,
    opener: DescriptorOpener
  ) throws(PipelineError) {
    func opened(_ sealed: [UInt8], _ part: SealedDescriptor.Part, _ place: SealedDescriptor.Place)
      throws(PipelineError) -> [UInt8]
    {
      if sealed.isEmpty { return [] }
      return try ImageOpener.opening("a descriptor") { () throws(SealedRecordError) in
        try opener.open(
          sealed, part, of: place, owner: collection.owner, collection: collection.name)
      }
    }
    guard !picture.codes.isEmpty else { throw .malformedRecord("a picture has no code") }
    var coded: [CodedPicture] = []
    for (code, sealed) in zip(picture.codes, [picture.sealedDescriptor, picture.secondDescriptor]) {
      let place = SealedDescriptor.Place(
        imageID: id, frame: picture.frame, codeSpace: code.codeSpace)
      coded.append(CodedPicture(code: code, text: try opened(sealed, .whole, place)))
    }
    let place = SealedDescriptor.Place(imageID: id, frame: picture.frame, encoder: picture.encoder)
    self.init(frame: picture.frame, coded: coded)
    // Damage to what can be computed again must not block a reseal.
    if let embedding = try? opened(picture.sealedEmbedding, .embedding, place),
      let regions = try? opened(picture.sealedRegions, .regions, place)
    {
      (encoder, self.embedding, self.regions) = (picture.encoder, embedding, regions)
    }
  }
}

extension [SearchablePicture] {
  /// If one picture has lost its embedding, the whole image returns to the owner's backlog.
  mutating func alignEncoders() {
    guard contains(where: { $0.encoder == 0 }) else { return }
    for at in indices {
      (self[at].encoder, self[at].sealedEmbedding, self[at].sealedRegions) = (0, [], [])
    }
  }
}
