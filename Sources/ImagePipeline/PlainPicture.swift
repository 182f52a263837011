import Base
import Enrollment
import ImageCipher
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
  var regions: [UInt8]

  func sealed(
    in id: ImageID, owner: String, under current: (version: UInt32, key: SecretBytes),
    entropy: any Entropy
  ) -> SearchablePicture {
    func sealed(_ text: [UInt8], _ part: SealedDescriptor.Part, _ code: MaskedCode) -> [UInt8] {
      if text.isEmpty { return [] }
      return SealedDescriptor.seal(
        text, part, of: .init(imageID: id, frame: frame, codeSpace: code.codeSpace), owner: owner,
        under: current.key, keyVersion: current.version, entropy: entropy)
    }
    let descriptors = coded.map { sealed($0.text, .whole, $0.code) }
    return SearchablePicture(
      frame: frame, codes: coded.map(\.code), sealedDescriptor: descriptors.first ?? [],
      sealedRegions: coded.first.map { sealed(regions, .regions, $0.code) } ?? [],
      secondDescriptor: descriptors.dropFirst().first ?? [])
  }
}

extension PlainPicture {
  init(
    _ picture: SearchablePicture, in id: ImageID, of collection: CollectionName,
    opener: DescriptorOpener
  ) throws(PipelineError) {
    func opened(_ sealed: [UInt8], _ part: SealedDescriptor.Part, _ code: MaskedCode)
      throws(PipelineError) -> [UInt8]
    {
      if sealed.isEmpty { return [] }
      return try ImageOpener.opening("a descriptor") { () throws(SealedRecordError) in
        try opener.open(
          sealed, part, of: .init(imageID: id, frame: picture.frame, codeSpace: code.codeSpace),
          owner: collection.owner, collection: collection.name)
      }
    }
    guard let first = picture.codes.first else { throw .malformedRecord("a picture has no code") }
    var coded: [CodedPicture] = []
    for (code, sealed) in zip(picture.codes, [picture.sealedDescriptor, picture.secondDescriptor]) {
      coded.append(CodedPicture(code: code, text: try opened(sealed, .whole, code)))
    }
    self.init(
      frame: picture.frame, coded: coded,
      regions: try opened(picture.sealedRegions, .regions, first))
  }
}
