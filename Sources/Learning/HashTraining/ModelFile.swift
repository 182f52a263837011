import Base
import DeepHash
import Foundation
import Imaging
import TrainingSteps

/// Why a model cannot be used.
public enum ModelFileError: Error, Sendable, Equatable, CustomStringConvertible {
  case unusable(String)
  case otherTrunk(theirs: NetworkConfiguration, ours: NetworkConfiguration)

  public var description: String {
    switch self {
    case .unusable(let reason): "the model cannot be used: \(reason)"
    case .otherTrunk(let theirs, let ours):
      "the initial model has another network:\n  it has    \(theirs)\n  needed is \(ours)"
    }
  }
}

/// A trained hash network as a safetensors file, whose tensors are named as in the PyTorch library
/// timm. The file's metadata describe the training.
public struct ModelFile: Sendable {
  /// The names of the metadata fields in a model file.
  public typealias Field = ModelField

  /// An earlier model from which a model's training has started, directly or through other models.
  /// Fields whose values are unknown are empty.
  public struct Ancestor: Codable, Sendable, Equatable {
    /// The SHA-256, in hexadecimal, of the file of an earlier model from which a training has
    /// started.
    public var digest = ""
    public var dataset = ""
    /// How the pictures of this earlier model were split into training and test sets: "group" keeps
    /// each person on one side, and "random" shuffles single pictures.
    public var split = ""
    public var splitDigest = ""

    enum CodingKeys: String, CodingKey {
      case digest = "sha256"
      case dataset
      case split = "protocol"
      case splitDigest = "split_digest"
    }
  }

  public var ancestors: [Ancestor] {
    guard let text = metadata[Field.ancestors] else {
      // The model started from another network, and its training data are unknown.
      return metadata[Field.training]?.contains("--init ") == true ? [Ancestor()] : []
    }
    return (try? JSONDecoder().decode([Ancestor].self, from: Data(text.utf8))) ?? []
  }

  /// Returns the list of earlier models to record in a new model whose training starts from this
  /// one: the models from which this one descends, followed by this one.
  /// - Parameter digest: the SHA-256 of this model's file, in hexadecimal.
  public func descent(digest: String) -> [Ancestor] {
    ancestors + [
      Ancestor(
        digest: digest, dataset: metadata[Field.dataset] ?? "", split: split?.rawValue ?? "",
        splitDigest: metadata[Field.splitDigest] ?? "")
    ]
  }

  /// Encodes the list of the earlier models from which a model's training has started as JSON, for
  /// the model file's metadata field ``ModelField/ancestors``.
  public static func text(of ancestors: [Ancestor]) throws -> String {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys]
    return String(decoding: try encoder.encode(ancestors), as: UTF8.self)
  }

  /// The description of how pictures are prepared for the network, which new models store in the
  /// metadata field ``ModelField/preprocessing``.
  public static let preprocessing =
    "grey, fitted into a square with its aspect kept, black around it, 0 to 1"

  public var configuration: NetworkConfiguration
  public var parameters: [Float]
  public var metadata: [String: String]

  /// The length in bits of each hash code that the network outputs, in the order of the outputs.
  /// Each length has its own output layer (projection). All projections share the layers before
  /// them, and were trained together.
  public let codeLengths: [Int]

  /// Creates a model of a hash network. The network has one output layer for each length of hash
  /// code, and `codeLengths` lists these lengths in bits. If it is nil, all outputs form one code.
  public init(
    configuration: NetworkConfiguration, parameters: [Float], metadata: [String: String],
    codeLengths: [Int]? = nil
  ) {
    let codeLengths = codeLengths ?? [configuration.bits]
    precondition(codeLengths.reduce(0, +) == configuration.bits, "heads of \(codeLengths)")
    self.codeLengths = codeLengths
    self.configuration = configuration
    self.parameters = parameters
    self.metadata = metadata
  }

  /// The size of the largest model file that is accepted.
  public static let maximumBytes = 1 << 30

  public init(safetensors bytes: [UInt8]) throws {
    let file = try Safetensors(bytes: bytes)
    let model = try HashNetwork(safetensors: bytes)
    configuration = model.configuration
    parameters = model.parameters
    metadata = file.metadata
    if let text = metadata[Field.heads] {
      guard let codeLengths = try? JSONDecoder().decode([Int].self, from: Data(text.utf8)),
        codeLengths.allSatisfy({ (1...HashCode.maximumLength).contains($0) }),
        Set(codeLengths).count == codeLengths.count, codeLengths.reduce(0, +) == configuration.bits
      else {
        throw ModelFileError.unusable(
          "its heads are '\(text)', and it has \(configuration.bits) outputs")
      }
      self.codeLengths = codeLengths
    } else {
      codeLengths = [configuration.bits]
    }
    if let text = metadata[Field.splitSeed], UInt64(text) == nil {
      throw ModelFileError.unusable("the seed of its split is '\(text)'")
    }
    // Without the ancestors, it is unknown whether the test pictures were in their training data.
    if metadata[Field.ancestors] != nil && ancestors.isEmpty {
      throw ModelFileError.unusable(
        "its list of ancestors cannot be read")
    }
    if let text = metadata[Field.side] {
      guard let side = Int(text), ModelInput.sides.contains(side) else {
        throw ModelFileError.unusable("its pictures have '\(text)' pixels a side, not 32 to 512")
      }
    }
  }

  /// Throws if the model cannot make hash codes of grey pictures. For that, it must take one
  /// channel, and output a single length of code with at most 64 bits.
  public func checkMakesCodes() throws {
    if configuration.channels != 1 {
      throw ModelFileError.unusable(
        "it takes \(configuration.channels) channels, but pictures are grey")
    }
    if codeLengths.count > 1 {
      throw ModelFileError.unusable(
        "it has heads for \(codeLengths.map { "\($0)" }.joined(separator: ", ")) bits: choose one"
      )
    }
    if configuration.bits > HashCode.maximumLength {
      throw ModelFileError.unusable(
        "it has \(configuration.bits) outputs; a code has at most 64 bits")
    }
  }

  /// Throws if any of a hash network's outputs is NaN or infinite. The signs of such outputs would
  /// still give hash codes, but meaningless ones.
  public static func checkAreNumbers(_ outputs: [Float]) throws {
    if !outputs.allSatisfy(\.isFinite) {
      throw ModelFileError.unusable("its outputs of these pictures are not finite numbers")
    }
  }

  /// The seed of the shuffle that split the model's pictures into training and test sets at random.
  /// It is 1 if the file does not state it.
  public var splitSeed: UInt64 { metadata[Field.splitSeed].flatMap { UInt64($0) } ?? 1 }

  /// Names of the classes in the training set, or empty if the file does not have them.
  public var classes: [String] {
    guard let text = metadata[Field.classes] else { return [] }
    return (try? JSONDecoder().decode([String].self, from: Data(text.utf8))) ?? []
  }

  /// The width and height of the network's input in pixels; 64 if the file does not state it.
  public var side: Int { metadata[Field.side].flatMap { Int($0) } ?? ModelInput.defaultSide }

  public var split: SplitProtocol? { metadata[Field.split].flatMap { SplitProtocol(rawValue: $0) } }

  /// Returns the model as a safetensors file. Throws if a parameter does not fit the precision.
  public func encoded(precision: SafetensorsWriter.Precision) throws -> [UInt8] {
    if precision == .half, let large = parameters.first(where: { !Float16($0).isFinite }) {
      throw ModelFileError.unusable(
        "half precision cannot store its parameter \(large): use single precision")
    }
    let model = try HashNetwork(configuration: configuration, parameters: parameters)
    var metadata = metadata
    metadata[Field.heads] = codeLengths.count > 1 ? "\(codeLengths)" : nil
    return try model.safetensors(precision: precision, metadata: metadata)
  }

  /// Returns a copy of the model that computes only one length of hash code: the one at this index
  /// of ``codeLengths``, the list of the model's code lengths.
  public func withProjection(_ index: Int) throws -> ModelFile {
    let ranges = ParameterLayout(configuration).entries.map { entry in
      Self.isOfProjection(entry.name)
        ? Self.range(ofProjection: index, of: codeLengths, in: entry) : entry.range
    }
    return ModelFile(
      configuration: try configuration.with(bits: codeLengths[index]),
      parameters: ranges.flatMap { parameters[$0] }, metadata: metadata)
  }

  /// Returns a copy of the model that computes only hash codes of `bits` bits, or nil if the model
  /// has no output layer for that length.
  public func withProjection(bits: Int) throws -> ModelFile? {
    try codeLengths.firstIndex(of: bits).map { try withProjection($0) }
  }

  private static func isOfProjection(_ name: String) -> Bool { name.hasPrefix("head.fc.") }

  /// The parameters of one projection in a tensor of the output layer.
  private static func range(
    ofProjection index: Int, of codeLengths: [Int], in entry: ParameterLayout.Entry
  ) -> Range<Int> {
    let width = entry.range.count / codeLengths.reduce(0, +)
    let begin = entry.range.lowerBound + codeLengths[..<index].reduce(0, +) * width
    return begin..<begin + codeLengths[index] * width
  }

  /// Combines models that differ only in their output layers into one model, which has an output
  /// layer for each code length. The metadata come from the model with the shortest code. Throws if
  /// the models were not trained together, or if two have the same code length.
  public static func joined(_ models: [ModelFile]) throws -> ModelFile {
    var models = try models.flatMap { model in
      try model.codeLengths.indices.map { try model.withProjection($0) }
    }
    models.sort { $0.configuration.bits < $1.configuration.bits }
    let codeLengths = models.map(\.configuration.bits)
    guard let first = models.first, Set(codeLengths).count == codeLengths.count else {
      throw ModelFileError.unusable("two of them have codes of the same length")
    }
    for field in [
      Field.side, Field.classes, Field.dataset, Field.split, Field.splitSeed, Field.splitDigest,
      Field.stage, Field.preprocessing, Field.ancestors,
    ] where !models.allSatisfy({ $0.metadata[field] == first.metadata[field] }) {
      throw ModelFileError.unusable("they differ in '\(field)': they were not trained together")
    }
    let layouts = models.map { ParameterLayout($0.configuration) }
    var parameters: [Float] = []
    for (number, entry) in layouts[0].entries.enumerated() {
      let parts = zip(models, layouts).map { model, layout in
        model.parameters[layout.entries[number].range]
      }
      if Self.isOfProjection(entry.name) {
        parameters += parts.joined()
      } else if parts.allSatisfy({ $0.elementsEqual(parts[0]) }) {
        parameters += parts[0]
      } else {
        throw ModelFileError.unusable("their trunks differ: they were not trained together")
      }
    }
    return ModelFile(
      configuration: try first.configuration.with(bits: codeLengths.reduce(0, +)),
      parameters: parameters, metadata: first.metadata, codeLengths: codeLengths)
  }

  /// Returns the model whose parameters are the mean of these models' parameters. If one model was
  /// fine-tuned from the other, the mean often generalises better (Wortsman et al., 2022, "Model
  /// soups").
  /// - Parameter models: at least one. All have the same sizes and lengths of codes.
  public static func mean(of models: [ModelFile]) throws -> ModelFile {
    var mean = models[0]
    guard
      models.allSatisfy({
        $0.configuration == mean.configuration && $0.codeLengths == mean.codeLengths
          && $0.metadata[Field.codeSpace] == mean.metadata[Field.codeSpace]
      })
    else { throw ModelFileError.unusable("they differ in size, codes or code space") }
    for index in mean.parameters.indices {
      let sum = models.reduce(0.0) { $0 + Double($1.parameters[index]) }
      mean.parameters[index] = Float(sum / Double(models.count))
    }
    return mean
  }

  /// Returns the initial parameters for training the network `wanted`, starting from this model.
  /// Throws if the two networks differ in their kind, depths or widths, or if `wanted` takes
  /// neither this model's number of channels nor one channel.
  ///
  /// `wantedLengths` lists the lengths in bits of the new network's hash codes; nil makes all its
  /// outputs one code. Parameters that this model lacks, such as the output layers for new code
  /// lengths, come from `HashNetwork.initialParameters` with `layerScale` and `seed`.
  ///
  /// If the new network takes grey pictures and this model does not, the kernels of the first
  /// convolution are summed over the channels. The result is the same as for a grey picture in all
  /// channels.
  ///
  /// A file with three channels and without metadata comes from the PyTorch library timm. Its
  /// pictures were normalised by the mean and deviation of ImageNet, which this method folds into
  /// the first convolution.
  public func adapted(
    to wanted: NetworkConfiguration, codeLengths wantedLengths: [Int]? = nil, layerScale: Float,
    seed: UInt64
  ) throws -> [Float] {
    let wantedLengths = wantedLengths ?? [wanted.bits]
    let fits =
      wanted.kind == configuration.kind && wanted.depths == configuration.depths
      && wanted.dims == configuration.dims
      && (wanted.channels == configuration.channels || wanted.channels == 1)
    guard fits else { throw ModelFileError.otherTrunk(theirs: configuration, ours: wanted) }
    var parameters = HashNetwork.initialParameters(wanted, layerScale: layerScale, seed: seed)
    let source = withOwnNormalization
    let old = ParameterLayout(configuration)
    let new = ParameterLayout(wanted)
    for entry in new.entries {
      guard let from = old.entry(named: entry.name) else { continue }
      if Self.isOfProjection(entry.name) {
        for (index, bits) in wantedLengths.enumerated() {
          guard let own = codeLengths.firstIndex(of: bits) else { continue }
          parameters.replaceSubrange(
            Self.range(ofProjection: index, of: wantedLengths, in: entry),
            with: source[Self.range(ofProjection: own, of: codeLengths, in: from)])
        }
      } else if from.shape == entry.shape {
        parameters.replaceSubrange(entry.range, with: source[from.range])
      } else if entry.name == "stem.0.weight" {
        let taps = Self.taps(of: from)
        for at in entry.range { parameters[at] = 0 }
        for (index, value) in source[from.range].enumerated() {
          let output = index / (taps * configuration.channels)
          parameters[entry.range.lowerBound + output * taps + index % taps] += value
        }
      }
    }
    return parameters
  }

  /// Size of a convolution's kernel, [out][in][y][x].
  private static func taps(of kernel: ParameterLayout.Entry) -> Int {
    kernel.shape.dropFirst(2).reduce(1, *)
  }

  private static let imageNet: [(mean: Float, deviation: Float)] = [
    (0.485, 0.229), (0.456, 0.224), (0.406, 0.225),
  ]

  /// The parameters, adjusted to the normalisation (x - 0.5) / 0.25 if the network comes from timm.
  private var withOwnNormalization: [Float] {
    guard configuration.channels == Self.imageNet.count, metadata[Field.configuration] == nil,
      metadata[Field.side] == nil
    else { return parameters }
    var parameters = parameters
    let layout = ParameterLayout(configuration)
    guard let weight = layout.entry(named: "stem.0.weight"),
      let bias = layout.entry(named: "stem.0.bias")
    else { return parameters }
    let taps = Self.taps(of: weight)
    for (index, at) in weight.range.enumerated() {
      let channel = index / taps % configuration.channels
      let output = index / (taps * configuration.channels)
      let (mean, deviation) = Self.imageNet[channel]
      parameters[bias.range.lowerBound + output] += parameters[at] * (0.5 - mean) / deviation
      parameters[at] *= 0.25 / deviation
    }
    return parameters
  }
}

extension TrainableNetwork {
  /// Returns the network's outputs as ``outputs(of:images:isCancelled:)`` does, but throws if it
  /// was cancelled or if an output is not finite.
  func checkedOutputs(
    of set: TrainingSet, images: [Int], isCancelled: @Sendable () -> Bool
  ) throws -> [Float] {
    let outputs = outputs(of: set, images: images, isCancelled: isCancelled)
    if isCancelled() { throw CancellationError() }
    try ModelFile.checkAreNumbers(outputs)
    return outputs
  }
}
