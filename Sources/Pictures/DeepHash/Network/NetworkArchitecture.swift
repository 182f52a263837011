/// The supported architectures of the neural network that computes hash codes. Model files name
/// them by their raw value.
public enum NetworkKind: String, Sendable, CaseIterable {
  /// The ConvNeXt architecture (Liu et al., "A ConvNet for the 2020s", 2022).
  case convNeXt = "convnext"

  package var architecture: any NetworkArchitecture.Type {
    switch self {
    case .convNeXt: ConvNeXt.self
    }
  }
}

/// A network architecture: which parameters it has, and how images pass through it.
///
/// To add an architecture, write a class that conforms to this protocol and add a case to
/// ``NetworkKind``. Inference, training, attacks and model files then work with it.
///
/// Passes handle whole batches, so a call through the protocol costs nothing that can be measured.
package protocol NetworkArchitecture: AnyObject, Sendable {
  /// Returns the names and shapes of a network's parameter tensors, in the order of the forward
  /// pass.
  ///
  /// The first layer must be named `stem.0` and the output layer `head.fc`. Training adapts these
  /// two when the number of channels or outputs changes.
  static func parameters(
    of configuration: NetworkConfiguration
  ) -> [(name: String, shape: [Int])]

  /// Derives the sizes of a network from the shapes of a checkpoint's tensors.
  static func configuration(
    of tensors: [String: Tensor]
  ) throws(NetworkError) -> NetworkConfiguration

  /// Returns the number of multiply-adds in the convolutions and linear layers for one image.
  static func multiplyAdds(
    of configuration: NetworkConfiguration, height: Int, width: Int
  ) -> Int

  /// Creates a network from its sizes and its parameters.
  ///
  /// - Parameters:
  ///   - values: the flat vector that `layout` describes. The network keeps it.
  ///   - isTrained: whether there will be backward passes.
  init(
    configuration: NetworkConfiguration, layout: ParameterLayout, values: FloatBuffer,
    isTrained: Bool)

  var layout: ParameterLayout { get }
  /// The flat vector of all parameters. Call ``fold(lanes:)`` after a change.
  var values: FloatBuffer { get }

  /// Recomputes the rearranged copies of the weights that the network's passes use, on `lanes`
  /// threads. Call it after each change of the parameters in ``values``.
  func fold(lanes: Int)

  /// Converts the result of backward passes in place into the gradient with respect to the
  /// parameters in ``values``. The passes compute it for the rearranged weights that
  /// ``fold(lanes:)`` derives from those parameters.
  func unfold(_ gradient: UnsafeMutablePointer<Float>)

  /// Runs a forward pass over a batch of images, and writes the outputs in the shape [count][l].
  /// - Parameters:
  ///   - images: [count][channels][height][width], from 0 to 1.
  ///   - input: the extent of `images`.
  ///   - workspace: keeps what a backward pass needs.
  ///   - branchFactors: [block][count]: the factor of each block's residual branch for each image,
  ///     for stochastic depth (Huang et al., 2016). Nil means 1.
  ///   - observer: sees the activations between layers.
  func forward(
    _ images: UnsafePointer<Float>, input: ImageExtent, in workspace: PassWorkspace,
    purpose: PassPurpose, outputs: UnsafeMutablePointer<Float>,
    branchFactors: UnsafePointer<Float>?, observer: HashNetwork.Observer?)

  /// Computes gradients after a forward pass over as many images in the same workspace.
  /// - Parameters:
  ///   - outputGradient: [count][l].
  ///   - branchFactors: those of the forward pass.
  ///   - parameterGradient: the gradient is added to it; see ``unfold(_:)``. Nil if only the
  ///     gradient with respect to the images is needed.
  ///   - imageGradient: [count][channels][height][width], or nil if it is not needed.
  func backward(
    _ outputGradient: UnsafePointer<Float>, input: ImageExtent, in workspace: PassWorkspace,
    branchFactors: UnsafePointer<Float>?, parameterGradient: UnsafeMutablePointer<Float>?,
    imageGradient: UnsafeMutablePointer<Float>?)
}

/// The use of a forward pass: inference, or a later backward pass. It decides which activations are
/// kept.
package enum PassPurpose: Comparable, Sendable {
  case inference
  /// A backward pass follows that computes only the gradient with respect to the images, for
  /// adversarial attacks.
  case inputGradient
  case parameterGradient
}
