/// Names of the metadata in a model file.
public enum ModelField {
  /// The architecture and sizes of the network, as JSON.
  public static let configuration = "config"
  /// Side of the input in pixels. 64 if it is missing.
  public static let side = "input_side"
  /// Lengths of the codes in the order of the outputs, as JSON, if there are several heads.
  public static let heads = "heads"
  /// Name of the code space whose codewords were the training targets.
  public static let codeSpace = "code_space"
  /// Names of the classes in the training set, as JSON.
  public static let classes = "classes"
  /// The number of each class in the code space, separated by commas.
  public static let codewords = "codewords"
  public static let dataset = "dataset"
  public static let split = "protocol"
  public static let splitSeed = "split_seed"
  /// Digest of the pictures on both sides of the split.
  public static let splitDigest = "split_digest"
  /// "clean" or "adversarial".
  public static let stage = "stage"
  public static let training = "training"
  public static let preprocessing = "preprocessing"
  /// The networks from which training started, the oldest first, as JSON.
  public static let ancestors = "ancestors"
}
