import Base
import DeepHash
import Enrollment
import Foundation
import ImagePipeline
import Imaging
import Keys
import Messages
import Similarity
import TestSupport

/// Files, keys and a model without external data.
public enum TestImages {
  private static let phantoms = Memo<String, [UInt8]>()

  /// An 8-bit PNG.
  public static func png(_ index: Int = 0) -> [UInt8] {
    phantoms.value(for: "png \(index)") { Phantom.pngFile(seed: 11, index: index, side: 64) }
  }

  public static func png16(_ index: Int = 0) -> [UInt8] {
    phantoms.value(for: "png16 \(index)") {
      PngEncoder.encode(Phantom.slice(seed: 12, index: index, side: 64).image)
    }
  }

  public static func dicom(_ index: Int = 0, side: Int = 64) -> [UInt8] {
    phantoms.value(for: "dicom \(index) \(side)") {
      Phantom.dicomFile(seed: 13, index: index, side: side)
    }
  }

  /// A grey JPEG of 48 x 40 pixels: a bright disc on a ramp.
  public static let jpeg: [UInt8] = {
    let text = """
      /9j/4AAQSkZJRgABAQAAAQABAAD/2wBDAA0JCgsKCA0LCgsODg0PEyAVExISEyccHhcgLikxMC4pLSwzOko+
      MzZGNywtQFdBRkxOUlNSMj5aYVpQYEpRUk//wAALCAAoADABAREA/8QAGQABAAMBAQAAAAAAAAAAAAAABAUG
      BwAD/8QAKhAAAgICAQMDAQkAAAAAAAAAAQIAAwQRIQUxUQYTYRIUIkFicYGRodH/2gAIAQEAAD8AzmlZIY1b
      WOqIpZmIAUDZJ8Seo6D1Q0e99jsC6J0SA3H5Tz/U5abKnNdqMjjurDREbSsfSszqlZqHpLpNOD0urJKg5GSg
      dn76U8gDxxrfz+0nYXqODXnY5RgPcUE1t4P+Sr0rH0rM6pWbJjXLk41WQgIS1A6hu+iN8z0nSrMwtybLFBAd
      yw38mLpWZ1Sst/pvr4wqBh5ak0A/cdRymzzvyOSfP6/haU6pgPT7q5dX06J0To/x3kfn9XS6tqcTZDcM5Ghr
      4gqVjqVmd0rHUrH0rH0rH0rHUrP/2Q==
      """
    guard let data = Data(base64Encoded: text, options: .ignoreUnknownCharacters) else {
      preconditionFailure("the JPEG is not base64")
    }
    return [UInt8](data)
  }()

  /// One file of each format.
  public static let kinds: [(name: String, bytes: [UInt8])] = [
    ("eight.png", png()), ("sixteen.png", png16()), ("photo.jpg", jpeg), ("slice.dcm", dicom()),
  ]

  /// The model file of a small network with random weights and 16-bit codes.
  public static let modelFile: [UInt8] = modelFile(bits: 16)

  public static func modelFile(
    bits: Int, channels: Int = 1, metadata: [String: String] = ["code_space": "radiology-1"],
    seed: UInt64 = 7
  ) -> [UInt8] {
    do {
      let configuration = try NetworkConfiguration(
        channels: channels, depths: [1, 1, 1, 1], dims: [8, 8, 16, 16], bits: bits)
      let entropy = SeededEntropy(seed: seed)
      let count = ParameterLayout(configuration).parameterCount
      let parameters = (0..<count).map { _ in
        Float(Int64(entropy.next() % 2001)) / 2000 - 0.5
      }
      let network = try HashNetwork(configuration: configuration, parameters: parameters)
      return try network.safetensors(metadata: metadata)
    } catch {
      preconditionFailure("cannot create the test model: \(error)")
    }
  }

  public static func model() throws -> HashModel {
    try HashModel(safetensors: modelFile, name: "test model")
  }

  /// Each seed gives other codes.
  public static func model(seed: UInt64, codeSpace: String = "radiology-1", side: Int = 32) throws
    -> HashModel
  {
    let metadata = [ModelField.codeSpace: codeSpace, ModelField.side: "\(side)"]
    return try HashModel(
      safetensors: modelFile(bits: 16, metadata: metadata, seed: seed), name: "test model")
  }

  public static func key(_ seed: UInt64) -> SecretBytes {
    SecretBytes(randomCount: 32, entropy: SeededEntropy(seed: seed))
  }

  /// The key of the main site's default collection.
  public static let imageKey = KeyName.image(CollectionName(site: "main"))
  static let sites = ["main", "north", "south"]

  /// The keys of a site, with those of all collections that other sites could grant to it. Each
  /// `seed` gives another cluster.
  ///
  /// - Parameter older: the state of all versions but the newest.
  public static func keys(
    site: String = "main", seed: UInt64 = 1, imageVersions: UInt32 = 1, indexVersions: UInt32 = 1,
    older: KeyState = .open,
    grants: [Grant] = [], collections: [String] = ["default", "research"]
  ) -> KeyRing {
    var newest: [(KeyName, UInt32)] = [(.index, indexVersions), (.threshold, 1)]
    for site in sites {
      newest.append((.identity(of: site), 1))
      for name in collections {
        newest.append((.image(CollectionName(site: site, name: name)), imageVersions))
      }
    }
    var known: [KnownKey] = []
    for (name, last) in newest {
      for id in (1...last).map({ KeyID(name, $0) }) {
        var entry = KnownKey(id, fingerprint: KeyRing.fingerprint(of: key(id, seed: seed)))
        if id.version < last { entry.state = older }
        known.append(entry)
      }
    }
    return keys(site: site, seed: seed, among: known, grants: grants)
  }

  static func keys(site: String, seed: UInt64 = 1, among known: [KnownKey], grants: [Grant])
    -> KeyRing
  {
    let foreign = sites.filter { $0 != site }.flatMap {
      [KeyName.identity(of: $0), .image(CollectionName(site: $0))]
    }
    let held = known.filter { $0.state != .retired && !foreign.contains($0.id.name) }
    return KeyRing(
      keys: Dictionary(uniqueKeysWithValues: held.map { ($0.id, key($0.id, seed: seed)) }),
      codeSpaces: ["radiology-1", "new"], known: known, grants: grants,
      inventory: SignedInventory(inventory: KeyInventory(keys: known).encoded()))
  }

  private static func key(_ id: KeyID, seed: UInt64) -> SecretBytes {
    SecretBytes(sha256(Array("\(seed) \(id)".utf8)))
  }
}

extension [Label] {
  public init(_ pairs: KeyValuePairs<String, String>) {
    self = pairs.map { Label(key: $0, value: $1) }
  }
}
