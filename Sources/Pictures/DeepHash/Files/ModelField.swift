/// The keys of the text metadata in the safetensors file of a hash network.
public enum ModelField {
  /// The metadata key for the architecture and sizes of the network, as JSON.
  public static let configuration = "config"
  /// The key in a model file's metadata for the side, in pixels, of the square picture that the
  /// network takes. The side is 64 if the key is missing.
  public static let side = "input_side"
  /// The key in a model file's metadata for the lengths of the hash codes, as JSON, in the order of
  /// the network's outputs. It exists only if the network computes codes of several lengths at
  /// once.
  public static let heads = "heads"
  /// The key in a model file's metadata for the name of the code space: the set of hash codes, one
  /// for each class, that were the targets of training.
  public static let codeSpace = "code_space"
  /// The metadata key for the names of the classes in the training set, as JSON.
  public static let classes = "classes"
  /// The key in a model file's metadata for the hash codes that were the targets of training. Its
  /// value has one number for each class, separated by commas; ``ClassCodes/codeword(_:bits:)``
  /// turns such a number into the code.
  public static let codewords = "codewords"
  public static let dataset = "dataset"
  public static let split = "protocol"
  public static let splitSeed = "split_seed"
  /// The key in a model file's metadata for a SHA-256 of the paths of the training pictures and of
  /// the test pictures. It shows whether an evaluation splits a data set as the training did.
  public static let splitDigest = "split_digest"
  /// The key in a model file's metadata for the stage of training that has produced the network:
  /// "clean" (without attacks) or "adversarial" (with pictures that an attack has changed).
  public static let stage = "stage"
  public static let training = "training"
  public static let preprocessing = "preprocessing"
  /// The key in a model file's metadata for the network's ancestry, as JSON: the earlier model
  /// whose weights were the start of its training, that model's own start, and so on, the oldest
  /// first.
  public static let ancestors = "ancestors"
}
