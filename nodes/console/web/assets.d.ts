// The bundler turns these imports into addresses.
declare module "*.svg" {
  const address: string;
  export default address;
}
declare module "*.wasm" {
  const address: string;
  export default address;
}
declare module "*.css";
